package commands

import (
	"errors"
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/decide"
)

// replyError is an error whose text is the whole error line, code included.
type replyError string

func (e replyError) Error() string { return string(e) }

// These errors have the exact texts of Redis, because clients compare them.
const (
	errSyntax          = replyError("ERR syntax error")
	errNotInteger      = replyError("ERR value is not an integer or out of range")
	errTimeout         = replyError("ERR timeout is not an integer or out of range")
	errTimeoutNegative = replyError("ERR timeout is negative")
	errNotInt32        = replyError("ERR value is out of range, value must between -2147483648 and 2147483647")
)

func errorf(format string, a ...any) error {
	return replyError("ERR " + fmt.Sprintf(format, a...))
}

// replyText returns the text of the RESP error reply for err. Unless err has its own error code, the
// code is TRYAGAIN if nothing was executed, LOADING during startup, and otherwise ERR.
func replyText(err error) string {
	if reply, ok := errors.AsType[replyError](err); ok {
		return string(reply)
	}
	switch {
	case errors.Is(err, decide.ErrNotExecuted):
		return "TRYAGAIN " + err.Error()
	case errors.Is(err, decide.ErrStarting):
		return "LOADING " + err.Error()
	}
	return "ERR " + err.Error()
}

func errorCode(code, format string, a ...any) error {
	return replyError(code + " " + fmt.Sprintf(format, a...))
}

// wrongArity returns the Redis error for a wrong number of arguments.
func wrongArity(e *entry) error {
	return replyError("ERR wrong number of arguments for '" + e.fullName + "' command")
}

// subcommandSyntax returns the Redis error for a subcommand with too many arguments.
func (c *Call) subcommandSyntax() error {
	container, _, _ := strings.Cut(c.entry.fullName, "|")
	return replyError("ERR unknown subcommand or wrong number of arguments for '" + truncateArg(c.Args[1], 128) + "'. Try " + strings.ToUpper(container) + " HELP.")
}

// unknownSubcommand returns the Redis error for a subcommand that does not exist.
func unknownSubcommand(container *entry, word []byte) error {
	return replyError("ERR unknown subcommand '" + truncateArg(word, 128) + "'. Try " + strings.ToUpper(container.fullName) + " HELP.")
}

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
