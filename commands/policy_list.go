package commands

func policyListCommand() Command {
	return Command{
		Name: "rl.policy.list", Aliases: []string{"rl.policylist"}, Group: GroupPolicies, Since: "0.1.0",
		Summary:    "Lists one page of policies, sorted by name.",
		Complexity: "O(count) per call",
		Flags:      flagReadOnly, Keys: noKeys(), Category: sharedCategory("rl.policy.list"),
		Args:  pageArgs(),
		Reply: "the array [next cursor, policies]. Each policy has the format of RL.POLICY.GET",
		Help:  pageHelp(),
		details: []string{
			"CURSOR 0 also starts a listing.",
			"A policy that exists during the whole listing is listed exactly once.",
		},
		Run: runPolicyList,
	}
}

func runPolicyList(c *Call) error {
	view := c.d.engine.Policies()
	p, err := c.readPage()
	if err != nil {
		return err
	}
	for rule := range view.From(p.from) {
		if !p.examine(rule.Name) {
			break
		}
		if !rule.Expired(c.Now) && p.pattern.Matches([]byte(rule.Name)) {
			c.writePolicy(&rule.Policy)
			p.listed++
		}
	}
	c.finishPage(p.begin, p.listed, p.next)
	return nil
}
