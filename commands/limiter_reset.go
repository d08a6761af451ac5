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
			domainFormHelp,
			"A block (LIMIT 0) is a policy and has no bucket, so no reset lifts it. Delete it with RL.POLICY.DEL.",
			"Other nodes may repeat a cached denial for up to one second.",
		},
		Run: runResetKey,
	}
}

func runResetKey(c *Call) error {
	r := c.reader()
	request := policy.Request{Client: r.key(), Now: c.Now}
	name := r.policyRequest(&request)
	if err := r.end(); err != nil {
		return err
	}
	// Another node forwards one command for each bucket, so its * is the name of a policy.
	if view, err := c.d.engine.Policies(); err == nil && string(name) == "*" && view.Get("*") == nil && c.forwarded == nil {
		about := new(request)
		if _, err := decide.Identify(view, about); err != nil {
			return err
		}
		reset := c.pipeline.NewClientReset(view, about)
		return c.startAndReply(reset.Start, func() error { return c.writeCount(reset.Result()) })
	}
	bucket, err := c.bucketOf(name, &request)
	if err != nil {
		return err
	}
	changed, reply, err := c.pipeline.Reset(&bucket, c.Now)
	if reply == nil {
		return c.writeCount(bit(changed), err)
	}
	c.afterForwarding(func() error {
		changed, err := reply.Bool()
		return c.writeCount(bit(changed), err)
	})
	return nil
}

func (c *Call) writeCount(n int64, err error) error {
	if err == nil {
		c.W.Int(n)
	}
	return err
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
