package commands

// This file implements the RL.NODE.* commands and RL.CLUSTER.STATUS.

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
