package commands

import (
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/report/activity"
)

// This file implements the RL.NODE.* and RL.SLOT.* commands, and RL.CLUSTER.STATUS.

func nodeListCommand() Command {
	return Command{
		Name: "rl.node.list", Aliases: []string{"rl.nodelist"}, Group: GroupNodes, Since: "0.1.0",
		Summary:    "Lists the nodes of the cluster, sorted by name.",
		Complexity: "O(n) in the members",
		Flags:      flagReadOnly | flagLoading, Keys: noKeys(), Category: sharedCategory("rl.node.list"),
		Reply: "an array with one map for each node",
		Help: []string{
			"`name` and `id` identify the node. `addr` is its Redis address, and `bus_addr` its bus address.",
			"`role` is leader, voter or nonvoter. `state` is alive, draining (giving up its slots) or unreachable.",
			"`slots` is the number of slots that the node owns.",
		},
		details: []string{
			"`epoch` identifies the node's current run, and grows with each restart. It is the index in the Raft log " +
				"at which the node's process registered.",
			"`epoch` is 0 while the node is down.",
			"`state` is what the node that you asked sees.",
		},
		Run: runNodeList,
	}
}

func runNodeList(c *Call) error {
	nodes := c.d.cfg.Cluster.Nodes()
	w := c.W
	w.Array(len(nodes))
	for i := range nodes {
		n := &nodes[i]
		w.Map(8)
		c.writeFields([]Field{
			{"name", n.Name}, {"id", n.ID}, {"addr", n.Addr}, {"bus_addr", n.BusAddr}, {"role", n.Role}, {"state", n.State},
		})
		c.field("slots").Int(int64(n.Slots))
		c.field("epoch").Int(int64(n.Epoch))
	}
	return nil
}

// nodeChangeCommands returns the RL.NODE.* commands that change a member.
func nodeChangeCommands() []Command {
	return []Command{
		nodeChangeCommand("add", NodeAdd, "Allows a node with this name to join, even if it was removed before."),
		nodeChangeCommand("remove", NodeRemove, "Moves a node's slots to other nodes, and then removes the node."),
		nodeChangeCommand("promote", NodePromote, "Makes a node a voter."),
		nodeChangeCommand("drain", NodeDrain, "Moves a node's slots to other nodes, and gives the drained node no "+
			"new slots."),
		nodeChangeCommand("undrain", NodeUndrain, "Allows a drained node to own slots again."),
		nodeChangeCommand("forcewithdraw", NodeForceWithdraw, "Makes other nodes take over a node's slots.",
			"Use the command only if the node has certainly stopped. If it still runs, two nodes decide for the "+
				"same buckets."),
	}
}

func nodeChangeCommand(verb string, change NodeChange, summary string, help ...string) Command {
	return Command{
		Name: "rl.node." + verb, Aliases: []string{"rl.node" + verb}, Group: GroupNodes, Since: "0.1.0",
		Summary:    summary,
		Complexity: "O(n) in the member's slots, plus a Raft commit",
		Flags:      flagWrite, Keys: noKeys(), Category: sharedCategory("rl.node." + verb),
		Args:  []Arg{{Name: "name", Type: typeString}},
		Reply: "OK",
		Help:  help,
		Run: func(c *Call) error {
			r := c.reader()
			name := string(r.text("name", 1, r.maxKey))
			if err := r.end(); err != nil {
				return err
			}
			apply := func(name string, done func(error)) { c.d.cfg.Cluster.Change(change, name, done) }
			c.awaitOK("RL.NODE.LIST", func(done func(error)) { c.ops().ChangeNode(c.caller(), verb, name, apply, done) })
			return nil
		},
	}
}

func clusterStatusCommand() Command {
	return Command{
		Name: "rl.cluster.status", Aliases: []string{"rl.clusterstatus"}, Group: GroupNodes, Since: "0.1.0",
		Summary:    "Shows the state of the cluster as this node sees it.",
		Complexity: "O(n) in the members",
		Flags:      flagReadOnly | flagLoading, Keys: noKeys(), Category: sharedCategory("rl.cluster.status"),
		Reply: "a map of field names to strings",
		Run: func(c *Call) error {
			fields := c.d.cfg.Cluster.Status()
			c.W.Map(len(fields))
			c.writeFields(fields)
			return nil
		},
	}
}

func nodeRankCommand() Command {
	return Command{
		Name: "rl.node.rank", Group: GroupNodes, Since: "0.9.0",
		Summary:    "Tells a client that knows several nodes whether to prefer this one.",
		Complexity: "O(1)",
		Flags:      flagReadOnly | flagLoading, Keys: noKeys(), Category: acl.CategoryConnection,
		Reply: "1 for the home or the node that should become it, 2 for the node to ask next, and otherwise 0",
		Help:  []string{"If all nodes reply 0, spread the requests over them."},
		Run: func(c *Call) error {
			c.W.Int(int64(c.d.cfg.Cluster.Rank()))
			return nil
		},
	}
}

func slotListCommand() Command {
	return Command{
		Name: "rl.slot.list", Aliases: []string{"rl.slotlist"}, Group: GroupNodes, Since: "0.1.0",
		Summary:    "Lists the owner and the replica of each range of slots.",
		Complexity: "O(n) in the ranges",
		Flags:      flagReadOnly, Keys: noKeys(), Category: acl.CategoryRead,
		Reply: "one array for each range: [first slot, last slot, owner, replica, version]. The version grows whenever these " +
			"slots get a new owner. A missing owner or replica is null",
		Run: func(c *Call) error {
			ranges := c.d.cfg.Cluster.Slots()
			c.W.Array(len(ranges))
			for i := range ranges {
				r := &ranges[i]
				c.W.Array(5)
				c.W.Int(int64(r.First))
				c.W.Int(int64(r.Last))
				c.W.BulkOrNull(r.Owner)
				c.W.BulkOrNull(r.Replica)
				c.W.Int(int64(r.Version))
			}
			return nil
		},
	}
}

func slotMoveCommand() Command {
	return Command{
		Name: "rl.slot.move", Aliases: []string{"rl.slotmove"}, Group: GroupNodes, Since: "0.1.0",
		Summary:    "Moves the slots from `first` to `last`, with their buckets, to the node `name`.",
		Complexity: "O(n) in the keys of the slots",
		Flags:      flagWrite, Keys: noKeys(), Category: acl.CategoryAdmin,
		Args: []Arg{
			{Name: "first", Type: typeInteger},
			{Name: "last", Type: typeInteger},
			{Name: "name", Type: typeString},
		},
		Reply: "OK",
		Help: []string{
			"OK means that the move is complete.",
			"The move may not last, because the cluster rebalances the slots whenever a node joins, stops, " +
				"fails or is emptied with RL.NODE.DRAIN. To prevent that, send `RL.SLOT.REBALANCE OFF`.",
		},
		Run: runSlotMove,
	}
}

func slotRebalanceCommand() Command {
	return Command{
		Name: "rl.slot.rebalance", Aliases: []string{"rl.slotrebalance"}, Group: GroupNodes, Since: "0.1.0",
		Summary:    "Sets whether and how slots move by themselves.",
		Complexity: "O(1), plus a Raft commit",
		Flags:      flagWrite, Keys: noKeys(), Category: acl.CategoryAdmin,
		Args:  []Arg{{Name: "what", Type: typeOneOf, Choices: []string{"ON", "EVEN", "OFF"}}},
		Reply: "OK",
		Help: []string{
			"With ON, the default, one node gets all slots if nearly all callers ask it and it has room. " +
				"Otherwise, and always with EVEN, every node gets an equal part.",
			"With OFF, other nodes only take over the slots of a node that stops, dies or is emptied " +
				"with RL.NODE.DRAIN. RL.CLUSTER.STATUS shows the setting.",
		},
		Run: func(c *Call) error {
			r := c.reader()
			mode := map[string]activity.Rebalance{
				"ON": activity.RebalanceOn, "EVEN": activity.RebalanceEven, "OFF": activity.RebalancePaused,
			}[r.option("ON", "EVEN", "OFF")]
			if err := r.end(); err != nil {
				return err
			}
			c.awaitOK("RL.CLUSTER.STATUS", func(done func(error)) { c.d.cfg.Cluster.Rebalance(mode, done) })
			return nil
		},
	}
}

func runSlotMove(c *Call) error {
	r := c.reader()
	first := r.integer("first", 0, owner.MaxSlot)
	last := r.integer("last", first, owner.MaxSlot)
	name := string(r.text("name", 1, r.maxKey))
	if err := r.end(); err != nil {
		return err
	}
	c.awaitOK("RL.SLOT.LIST", func(done func(error)) { c.d.cfg.Cluster.Move(uint16(first), uint16(last), name, done) })
	return nil
}
