package commands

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
