package commands

import "github.com/rlserver/rlserver/ops"

func policyDelCommand() Command {
	return Command{
		Name: "rl.policy.del", Aliases: []string{"rl.policydel"}, Group: GroupPolicies, Since: "0.1.0",
		Summary:    "Deletes a policy.",
		Complexity: "O(log n) in the policies, plus a Raft commit",
		Flags:      flagWrite | flagNames, Keys: oneKey(), Category: sharedCategory("rl.policy.del"),
		Args:  []Arg{{Name: "name", Type: typeKey}, ifVersionArg()},
		Reply: "1, or 0 if the policy did not exist",
		Help: []string{
			"IFVERSION deletes the policy only if its current version is `version`.",
			"The policy's counts remain. If you create the policy again, it continues from these counts, unless " +
				"you change its option PER.",
		},
		Run: runPolicyDel,
	}
}

func runPolicyDel(c *Call) error {
	name, ifVersion, err := c.readDeletion()
	if err != nil {
		return err
	}
	await(c, "RL.POLICY.GET", func(done func(bool, error)) {
		c.ops().DeletePolicy(c.caller(), ops.PolicyRef{Name: name, IfVersion: ifVersion}, ops.MissingIsFine(done))
	}, func(existed bool) {
		c.W.Int(bit(existed))
	})
	return nil
}

// readDeletion parses a name and an optional IFVERSION.
func (c *Call) readDeletion() (name string, ifVersion *uint64, err error) {
	r := c.reader()
	name = string(r.take("name"))
	if r.more() && r.option("IFVERSION") != "" {
		ifVersion = r.ifVersion()
	}
	if err := r.end(); err != nil {
		return "", nil, c.logRefusal(c.entry, err)
	}
	return name, ifVersion, nil
}
