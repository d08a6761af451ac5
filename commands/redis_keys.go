package commands

import (
	"errors"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/report/bucketname"
)

// This file implements the generic key commands of Redis. A key exists while its bucket is not
// full, and its TTL is the time until the bucket is full.

func dbsizeCommand() Command {
	return Command{
		Name: "dbsize", Group: GroupGeneric, Since: "0.1.0",
		Summary:    "Counts this node's keys, including full keys that are not yet swept, but not the buckets of policies.",
		Complexity: "O(1)",
		Flags:      FlagReadOnly | FlagFast, Keys: noKeys(), Category: CategoryRead,
		Reply: "integer",
		Run: func(c *Call) error {
			c.W.Int(c.d.cfg.Buckets.Len())
			return nil
		},
	}
}

func existsCommand() Command {
	return Command{
		Name: "exists", Group: GroupGeneric, Since: "0.1.0",
		Summary:    "Counts the given keys whose buckets are not full.",
		Complexity: "O(n) in the keys named",
		Flags:      FlagReadOnly | FlagFast, Keys: allKeys(), Category: CategoryRead,
		Args:  []Arg{{Name: "key", Type: TypeKey, Multiple: true}},
		Reply: "integer",
		Run:   runExists,
	}
}

func delCommand() Command {
	return Command{
		Name: "del", Aliases: []string{"unlink"}, Group: GroupGeneric, Since: "0.1.0",
		Summary:    "Resets buckets to full, as RL.RESET does.",
		Complexity: "O(n) in the keys named",
		Flags:      FlagWrite | FlagDelete, Keys: allKeys(), Category: CategoryAdmin,
		Args:  []Arg{{Name: "key", Type: TypeKey, Multiple: true}},
		Reply: "integer: the number of buckets that were not full",
		Run:   runDel,
	}
}

func runDel(c *Call) error {
	var keys []decide.NamedBucket
	r := c.reader()
	for r.more() {
		keys = append(keys, c.d.engine.KeyBucket(r.key()))
	}
	if err := r.end(); err != nil {
		return err
	}
	return c.reset("", keys, func(reset *decide.Reset) ([]bucketname.State, error) {
		refilled, err := reset.Result()
		if err != nil && len(keys) > 1 {
			err = errSomeKeys
		}
		return refilled, err
	})
}

func (c *Call) exists(key []byte) bool {
	_, found := c.keyOps().FullIn(key, c.Now)
	return found
}

// runExists validates all keys first. Those of other nodes are forwarded or redirected.
func runExists(c *Call) error {
	r := c.reader()
	remote := false
	for r.more() {
		if key := r.key(); r.err == nil {
			err := c.requireOwner(key)
			if _, ok := errors.AsType[*notOwnerError](err); ok && len(c.Args) > 2 {
				remote = true
			} else if err != nil {
				return err
			}
		}
	}
	if err := r.end(); err != nil {
		return err
	}
	if remote {
		if err := c.redirect(c.entry, c.Args); err != nil {
			return err
		}
		c.countRemoteKeys(c.Args[1:])
		return nil
	}
	n := int64(0)
	for _, key := range c.Args[1:] {
		n += bit(c.exists(key))
	}
	c.W.Int(n)
	return nil
}

func typeCommand() Command {
	return Command{
		Name: "type", Group: GroupGeneric, Since: "0.1.0",
		Summary:    "Returns ratelimit, or none if the key is unknown or full.",
		Complexity: "O(log n) in the keys of one slot",
		Flags:      FlagReadOnly | FlagFast, Keys: oneKey(), Category: CategoryRead,
		Args:  []Arg{{Name: "key", Type: TypeKey}},
		Reply: "ratelimit or none",
		Run: func(c *Call) error {
			_, found, err := c.fullIn()
			if err != nil {
				return err
			}
			if found {
				c.W.Simple(typeName)
			} else {
				c.W.Simple("none")
			}
			return nil
		},
	}
}

// typeName is the reply to TYPE for an existing key.
const typeName = "ratelimit"

func ttlCommand() Command {
	return lifetimeCommand("ttl", "Returns the seconds until the bucket is full, rounded up.",
		func(_ *Call, ns int64) int64 { return roundUp(ns, second) })
}

func pttlCommand() Command {
	return lifetimeCommand("pttl", "Returns the milliseconds until the bucket is full, rounded up.",
		func(_ *Call, ns int64) int64 { return roundUp(ns, millisecond) })
}

func expiretimeCommand() Command {
	return fulltimeCommand("expiretime", "Returns the Unix second at which the bucket is full, rounded up.", second)
}

func pexpiretimeCommand() Command {
	return fulltimeCommand("pexpiretime", "Returns the Unix millisecond at which the bucket is full, rounded up.", millisecond)
}

func fulltimeCommand(name, summary string, unit int64) Command {
	return lifetimeCommand(name, summary, func(c *Call, ns int64) int64 { return roundUp(c.Now+ns, unit) })
}

func roundUp(ns, unit int64) int64 { return (ns-1)/unit + 1 }

func lifetimeCommand(name, summary string, show func(c *Call, ns int64) int64) Command {
	return Command{
		Name: name, Group: GroupGeneric, Since: "0.1.0",
		Summary:    summary,
		Complexity: "O(log n) in the keys of one slot",
		Flags:      FlagReadOnly | FlagFast, Keys: oneKey(), Category: CategoryRead,
		Args:  []Arg{{Name: "key", Type: TypeKey}},
		Reply: "integer; -2 for an unknown or full key",
		Run: func(c *Call) error {
			ns, found, err := c.fullIn()
			switch {
			case err != nil:
				return err
			case !found:
				c.W.Int(-2)
			default:
				c.W.Int(show(c, ns))
			}
			return nil
		},
	}
}

// fullIn parses the command's only key, and returns the nanoseconds until its bucket is full. found
// is false if the key is unknown or its bucket is already full.
func (c *Call) fullIn() (ns int64, found bool, err error) {
	r := c.reader()
	key := r.key()
	if err := r.end(); err != nil {
		return 0, false, err
	}
	if err := c.requireOwner(key); err != nil {
		return 0, false, err
	}
	ns, found = c.keyOps().FullIn(key, c.Now)
	return ns, found, nil
}

func getCommand() Command {
	return Command{
		Name: "get", Group: GroupGeneric, Since: "0.1.0",
		Summary:    "Returns null, or WRONGTYPE if the key exists.",
		Complexity: "O(1)",
		Flags:      FlagReadOnly | FlagFast, Keys: oneKey(), Category: CategoryRead,
		Args:  []Arg{{Name: "key", Type: TypeKey}},
		Reply: "null, or an error",
		Run: func(c *Call) error {
			_, found, err := c.fullIn()
			if err != nil {
				return err
			}
			if found {
				return replyError("WRONGTYPE Operation against a key holding the wrong kind of value")
			}
			c.W.Null()
			return nil
		},
	}
}

func flushCommand() Command {
	return Command{
		Name: "flushall", Aliases: []string{"flushdb"}, Group: GroupGeneric, Since: "0.1.0",
		Summary:    "Resets all RL.ALLOW keys that this node owns, but not the buckets of policies.",
		Complexity: "O(n) in the keys",
		Flags:      FlagWrite, Keys: noKeys(), Category: CategoryAdmin,
		Args:  []Arg{{Name: "how", Type: TypeOneOf, Choices: []string{"ASYNC", "SYNC"}, Optional: true}},
		Reply: "OK",
		Run: func(c *Call) error {
			if len(c.Args) > 2 || len(c.Args) == 2 && !equalFold(c.Args[1], "ASYNC") && !equalFold(c.Args[1], "SYNC") {
				return errSyntax
			}
			// A gateway refuses FLUSHALL, because it owns no keys. Its only buckets are those for fallback
			// decisions while an owner is unavailable.
			if s := c.d.cfg.Sharing; s != nil && s.Gateway {
				return errGateway
			}
			c.ops().RecordFlush(c.caller(), c.d.cfg.Buckets.Flush())
			// With --sync always, wait until the deletions are on disk. Dispatcher.Settle normally waits
			// before a reply is sent, but only for replies that depend on a slot.
			c.d.engine.WaitDurable()
			c.d.engine.DeleteAllDenials()
			return c.ok()
		},
	}
}
