package commands

import "strings"

// unknownCommand returns the error of Redis: the name as typed, then about 128 bytes of the
// arguments. Advice comes last, because clients match the start of the text.
func unknownCommand(args [][]byte) error {
	const maxLen = 128
	args = withoutAPIKeys(args)
	var rest strings.Builder
	for _, arg := range args[1:] {
		if rest.Len() >= maxLen {
			break
		}
		rest.WriteString("'" + truncateArg(arg, maxLen-rest.Len()) + "' ")
	}
	if advice := alternative(truncateArg(args[0], maxLen)); advice != "" {
		rest.WriteString("(" + advice + ")")
	}
	return replyError("ERR unknown command '" + truncateArg(args[0], maxLen) + "', with args beginning with: " + rest.String())
}

// alternative returns advice for a Redis command that this server lacks, or "".
func alternative(command string) string {
	switch strings.ToUpper(command) {
	case "KEYS", "RANDOMKEY":
		return "use SCAN 0 MATCH pattern, or redis-cli --scan"
	case "SAVE", "BGSAVE", "BGREWRITEAOF":
		return "use RL.SAVE; the server also saves buckets continuously"
	case "LASTSAVE":
		return "use INFO persistence"
	case "MONITOR":
		return "use RL.TOP for the busiest keys, or SLOWLOG GET"
	case "INCR", "INCRBY", "INCREX", "SET", "SETEX", "SETNX", "EXPIRE", "PEXPIRE", "EVAL", "EVALSHA", "SCRIPT", "FCALL":
		return "use RL.ALLOW key limit window to count and limit requests"
	case "DECR", "DECRBY":
		return "use RL.REFUND to return units"
	case "MGET", "HGET", "HGETALL", "DUMP":
		return "use RL.INSPECT to see a bucket"
	case "REPLICAOF", "SLAVEOF":
		return "start the node with --join to add it to a cluster"
	}
	return ""
}

// reportUnknown calls Events.Unsupported if the unknown command is one with which a limiter for Redis begins to count.
// It omits those that only accompany them, such as EXPIRE, and those that clients and exporters try.
func (c *Call) reportUnknown() {
	const maxLen = 32
	switch name := strings.ToUpper(truncateArg(c.Args[0], maxLen)); name {
	case "EVAL", "EVALSHA", "SCRIPT", "FCALL", "INCR", "INCRBY", "INCRBYFLOAT", "INCREX", "DECR", "DECRBY",
		"SET", "SETEX", "PSETEX", "SETNX", "MGET", "HINCRBY", "HINCRBYFLOAT", "HSET", "HMSET", "HMGET",
		"ZADD", "ZINCRBY", "ZREMRANGEBYSCORE", "LPUSH", "RPUSH":
		if report := c.d.cfg.Events.Unsupported; report != nil {
			report(name, c.S.Info().RemoteAddr)
		}
	}
}
