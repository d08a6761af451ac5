package commands

import (
	"slices"

	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/resp"
)

func helloCommand() Command {
	return Command{
		Name: "hello", Group: GroupConnection, Since: "0.1.0",
		Summary:    "Switches the protocol, and optionally authenticates and names the connection.",
		Complexity: "O(1)",
		Flags:      flagFast | flagLoading | flagNoAuth | flagSecret, Keys: noKeys(), Category: acl.CategoryConnection,
		Args: []Arg{
			{Name: "protover", Type: typeInteger, Optional: true},
			{Name: "username password", Type: typeString, Token: "AUTH", Optional: true},
			{Name: "clientname", Type: typeString, Token: "SETNAME", Optional: true},
		},
		Reply: "map: server, version, proto, id, mode, role, modules",
		Run:   runHello,
	}
}

// redisVersion is the Redis version that HELLO and INFO report. Clients choose features by it.
const redisVersion = "7.4.0"

func runHello(c *Call) error {
	version := int64(c.W.Proto())
	user := c.user
	var name []byte
	if len(c.Args) > 1 {
		n, ok := parseInt(c.Args[1])
		if !ok {
			return replyError("ERR Protocol version is not an integer or out of range")
		}
		if n != 2 && n != 3 {
			return replyError("NOPROTO unsupported protocol version")
		}
		version = n
	}
	for i := 2; i < len(c.Args); {
		word, left := c.Args[i], len(c.Args)-i-1
		switch {
		case equalFold(word, "AUTH") && left >= 2:
			var err error
			if user, err = c.authenticate(c.Args[i+1], c.Args[i+2]); err != nil {
				return err
			}
			i += 3
		case equalFold(word, "SETNAME") && left >= 1:
			name = c.Args[i+1]
			if err := checkName(name); err != nil {
				return err
			}
			i += 2
		default:
			return replyError("ERR Syntax error in HELLO option '" + truncateArg(word, 128) + "'")
		}
	}
	if user == nil {
		c.reportRefusal("hello") // Lettuce gives up here, so no refused decision follows
		return errHelloNoAuth
	}
	c.setUser(user)
	if name != nil {
		c.setName(name)
	}
	c.setProto(int(version))
	c.W.Map(7)
	c.field("server").BulkString("redis")
	c.field("version").BulkString(redisVersion)
	c.field("proto").Int(version)
	c.field("id").Int(c.S.ID())
	c.field("mode").BulkString(c.d.mode())
	c.field("role").BulkString("master")
	c.field("modules").Array(0)
	return nil
}

// setProto switches the RESP version, starting with the running command's reply.
func (c *Call) setProto(version int) {
	c.S.SetProto(version)
	c.S.Describe(func(info *resp.ClientInfo) { info.Proto = version })
}

// clustered reports whether clients see this server as a cluster node. A gateway is not one.
func (d *Dispatcher) clustered() bool { return d.node.Forwarding != nil && !d.cfg.Gateway }

// mode returns the server mode for HELLO and INFO.
func (d *Dispatcher) mode() string {
	if d.clustered() {
		return "cluster"
	}
	return "standalone"
}

func pingCommand() Command {
	return Command{
		Name: "ping", Group: GroupConnection, Since: "0.1.0",
		Summary:    "Returns PONG, or the message.",
		Complexity: "O(1)",
		Flags:      flagFast | flagLoading | flagSubscriber, Keys: noKeys(), Category: acl.CategoryConnection,
		Args:  []Arg{{Name: "message", Type: typeString, Optional: true}},
		Reply: "PONG, or the message as a bulk string",
		Run:   runPing,
	}
}

func runPing(c *Call) error {
	switch message := c.Args[1:]; {
	case len(message) > 1:
		return wrongArity(c.entry)
	case len(c.channels) > 0 && c.W.Proto() == 2: // a RESP2 subscriber expects ["pong", message]
		c.W.Strings("pong", string(slices.Concat(message...)))
	case len(message) == 1:
		c.W.Bulk(message[0])
	default:
		c.W.Simple("PONG")
	}
	return nil
}

func echoCommand() Command {
	return Command{
		Name: "echo", Group: GroupConnection, Since: "0.1.0",
		Summary:    "Returns the message.",
		Complexity: "O(1)",
		Flags:      flagFast | flagLoading, Keys: noKeys(), Category: acl.CategoryConnection,
		Args:  []Arg{{Name: "message", Type: typeString}},
		Reply: "the message as a bulk string",
		Run: func(c *Call) error {
			c.W.Bulk(c.Args[1])
			return nil
		},
	}
}

func selectCommand() Command {
	return Command{
		Name: "select", Group: GroupConnection, Since: "0.1.0",
		Summary:    "Accepts database 0, the only one.",
		Complexity: "O(1)",
		Flags:      flagFast | flagLoading, Keys: noKeys(), Category: acl.CategoryConnection,
		Args:  []Arg{{Name: "index", Type: typeInteger}},
		Reply: "OK",
		Run:   runSelect,
	}
}

func runSelect(c *Call) error {
	n, ok := parseInt(c.Args[1])
	switch {
	case !ok:
		return errNotInteger
	case n != int64(int32(n)):
		return errNotInt32
	case n != 0:
		return replyError("ERR DB index is out of range")
	}
	return c.ok()
}

func resetCommand() Command {
	return Command{
		Name: "reset", Group: GroupConnection, Since: "0.1.0",
		Summary:    "Resets the connection's protocol, name, transaction and authentication.",
		Complexity: "O(1)",
		Flags:      flagFast | flagLoading | flagSubscriber | flagNoAuth | flagNoQueue,
		Keys:       noKeys(), Category: acl.CategoryConnection,
		Reply: "RESET",
		Run: func(c *Call) error {
			c.S.Abandon()
			c.setProto(2)
			c.S.Reply = resp.ReplyOn
			c.setName(nil)
			c.channels = nil
			c.describeChannels()
			c.tracking = tracking{}
			c.setUser(c.d.cfg.Users().Initial())
			c.W.Simple("RESET")
			return nil
		},
	}
}

func quitCommand() Command {
	return Command{
		Name: "quit", Group: GroupConnection, Since: "0.1.0",
		Summary:    "Closes the connection after sending all replies.",
		Complexity: "O(1)",
		Flags:      flagFast | flagLoading | flagSubscriber | flagNoAuth | flagNoQueue,
		Keys:       noKeys(), Category: acl.CategoryConnection,
		Args:  []Arg{{Name: "ignored", Type: typeString, Optional: true, Multiple: true}},
		Reply: "OK",
		Run: func(c *Call) error {
			c.W.Simple("OK")
			c.S.Close()
			return nil
		},
	}
}
