package commands

import "github.com/rlserver/rlserver/ops"

func grantCommand() Command {
	return Command{
		Name: "rl.grant", Group: groupRecords, Since: "0.3.0",
		Summary:    "Raises a client's limit in one policy by `units`, until the current window ends.",
		Complexity: "O(log n) in the grants, plus a Raft commit",
		Flags:      flagWrite | flagNames, Keys: oneKey(), Category: sharedCategory("rl.grant"),
		Args: []Arg{
			{Name: "client", Type: typeKey},
			{Name: "units", Type: typeInteger},
			{Name: "name", Type: typeString, Token: "POLICY"},
		},
		Reply: "two numbers. The first is the size of the client's previous grant, or 0 if there was none. The " +
			"second is the window's end in Unix milliseconds",
		Help: []string{
			"A new grant replaces the client's earlier grant for that policy, so a retry is safe. Granting 0 " +
				"units removes the grant. The client needs no record.",
			"POLICY names a fixed-window policy that has one bucket for each client.",
		},
		details: []string{
			"The grant also applies to policies that share their counts with the named policy (option BUCKET).",
			"The server logs a warning if the client has no record, or if none of its requests can match such a " +
				"policy.",
			"POLICY may also name the BUCKET of such policies.",
		},
		Run: runGrant,
	}
}

func runGrant(c *Call) error {
	r := c.reader()
	client := string(r.take("client"))
	units := r.units("units", 0)
	r.option("POLICY")
	name := string(r.take("POLICY"))
	if err := r.end(); err != nil {
		return c.logRefusal(c.entry, err)
	}
	await(c, "RL.USAGE", func(done func(ops.Granted, error)) {
		c.ops().Grant(c.caller(), client, name, units, done)
	}, func(result ops.Granted) {
		c.W.Array(2)
		c.W.Int(result.Previous)
		c.W.Int(result.End / millisecond)
	})
	return nil
}
