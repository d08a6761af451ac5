package commands

import (
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/policy"
)

func resetKeyCommand() Command {
	return Command{
		Name: "rl.reset", Group: GroupDecision, Since: "0.1.0",
		Summary:    "Resets a key's bucket to full, or releases a client from policies.",
		Complexity: "O(log n) in the keys of one slot, for each bucket",
		Flags:      FlagWrite | FlagFast, Keys: oneKey(), Category: CategoryAdmin,
		Args:  append([]Arg{{Name: "key", Type: TypeKey}}, policyArgs()...),
		Reply: "integer: 1, or 0 if the key was unknown or full; with POLICY *, the number of buckets that were not full or had a penalty",
		Help: []string{
			"Without POLICY, it resets only a key of RL.ALLOW. To release a client that RL.CHECK denies, use RL.RESET client POLICY *.",
			policyFormHelp + " The reset also ends the policy's PENALTY for this bucket.",
			"POLICY * resets the client's buckets in all policies, also in those for other tiers, endpoints and attributes; at most 10000 of those are searched. It skips a bucket that clients share, and one whose PER needs a value that neither the command nor the policy gives. If a policy is named *, POLICY * means only that policy.",
			"A block (LIMIT 0) is a policy and has no bucket, so no reset lifts it. Delete it with RL.POLICY.DEL.",
			"Other nodes may repeat a cached denial for up to one second.",
		},
		Run: runResetKey,
	}
}

func runResetKey(c *Call) error {
	r := c.reader()
	key := r.key()
	if r.more() {
		request := policy.Request{Client: key, Now: c.Now}
		name := r.policyRequest(&request)
		if err := r.end(); err != nil {
			return err
		}
		return c.resetPolicies(name, &request)
	}
	if err := r.end(); err != nil {
		return err
	}
	if err := c.requireOwner(key); err != nil {
		return err
	}
	c.W.Int(bit(c.keyOps().Reset(key, c.Now)))
	return nil
}

// resetPolicies resets the client's bucket in the named policy, or in all policies if name is *.
func (c *Call) resetPolicies(name []byte, request *policy.Request) error {
	// Another node forwards one command for each bucket, so its * is the name of a policy.
	if view, err := c.d.engine.Policies(); err == nil && string(name) == "*" && view.Get("*") == nil && c.forwarded == nil {
		if c.slotLost {
			return decide.ErrSlotLost
		}
		reset := c.pipeline.NewClientReset(view, request)
		return c.startAndReply(reset.Start, func() error {
			n, err := reset.Result()
			if err == nil {
				c.W.Int(n)
			}
			return err
		})
	}
	_, bucket, err := c.namedBucket(name, request)
	if err == nil {
		c.W.Int(bit(c.policyOps().ResetPolicy(bucket, c.Now)))
	}
	return err
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
