package commands

// This file implements the RL.NODE.* commands.

func nodeListCommand() Command {
	return Command{
		Name: "rl.node.list", Aliases: []string{"rl.nodelist"}, Group: GroupNodes, Since: "0.1.0",
		Summary:    "Lists the members of the cluster, sorted by name.",
		Complexity: "O(n) in the members",
		Flags:      FlagReadOnly | FlagLoading, Keys: noKeys(), Category: sharedCategory("rl.node.list"),
		Reply: "array of maps: name, id, addr, bus_addr, role, state, slots, epoch",
		Help: []string{
			"role: leader, voter or nonvoter. state: alive, draining, or unreachable from this node.",
			"slots: how many slots the node owns. epoch: the Raft log index at which its process registered, or 0 while it is down.",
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
		nodeChangeCommand("remove", NodeRemove, "Hands a member's slots over to other nodes, then removes the member."),
		nodeChangeCommand("promote", NodePromote, "Makes a member a voter."),
		nodeChangeCommand("drain", NodeDrain, "Hands a member's slots over to other nodes, and assigns it no new slots."),
		nodeChangeCommand("undrain", NodeUndrain, "Allows a drained member to own slots again."),
		nodeChangeCommand("forcewithdraw", NodeForceWithdraw, "Forces the takeover of a member's slots.",
			"Use it only if the node has certainly stopped. A running node would decide for the same keys as the new owners."),
	}
}

func nodeChangeCommand(verb string, change NodeChange, summary string, help ...string) Command {
	return Command{
		Name: "rl.node." + verb, Aliases: []string{"rl.node" + verb}, Group: GroupNodes, Since: "0.1.0",
		Summary:    summary,
		Complexity: "O(n) in the member's slots, plus a Raft commit",
		Flags:      FlagWrite, Keys: noKeys(), Category: sharedCategory("rl.node." + verb),
		Args:  []Arg{{Name: "name", Type: TypeString}},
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
