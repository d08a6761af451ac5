package commands

import "github.com/rlserver/rlserver/internal/owner"

func refundCommand() Command {
	return Command{
		Name: "rl.refund", Group: GroupDecision, Since: "0.1.0",
		Summary:    "Returns unused units to a key's bucket.",
		Complexity: "O(log n) in the keys of one slot",
		Flags:      FlagWrite | FlagFast, Keys: oneKey(), Category: CategoryDecide,
		Args: append([]Arg{
			{Name: "key", Type: TypeKey},
			{Name: "n", Type: TypeInteger},
		}, policyArgs()...),
		Reply: "array: refunded, remaining; 0 and null for an unknown or full key",
		Help: []string{
			"The refund is at most the used units, rounded up, and never overfills the bucket.",
			"sliding-log refunds the newest units first. sliding-window and fixed-window refund only units of the current window.",
			"leaky-bucket returns an error, because later requests are already scheduled. So does concurrency: use END.",
			"A late refund can return units that time has already returned. RL.ALLOW with ID and END avoids that.",
			"While the bucket's slot has no copy, because its owner and replica have failed, the reply is TRYAGAIN and nothing changes.",
			"POLICY name and the options select a bucket as in RL.RESET.",
		},
		Run: runRefund,
	}
}

func runRefund(c *Call) error {
	r := c.reader()
	key, n := r.key(), r.units("n", 1)
	bucket, err := c.namedBucket(&r, key)
	if err != nil {
		return err
	}
	op := &owner.Refund{Bucket: bucket, Units: n}
	return c.askOne(op, func() error {
		c.W.Array(2)
		c.W.Int(op.Returned)
		if op.Found {
			c.W.Int(op.Remaining)
		} else {
			c.W.Null()
		}
		return nil
	})
}
