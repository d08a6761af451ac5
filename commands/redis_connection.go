package commands

import (
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/resp"
)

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
	if len(c.Args) > 2 {
		return wrongArity(c.entry)
	}
	message := c.Args[1:]
	switch {
	case len(c.channels) > 0 && c.W.Proto() == 2: // a RESP2 subscriber expects ["pong", message]
		c.W.Array(2)
		c.W.BulkString("pong")
		if len(message) == 0 {
			message = [][]byte{nil}
		}
		c.W.Bulk(message[0])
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
