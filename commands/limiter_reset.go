package commands

import (
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/ops/buckets"
	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/policy"
)

func resetKeyCommand() Command {
	return Command{
		Name: "rl.reset", Group: GroupDecision, Since: "0.1.0",
		Summary:    "Resets a key's bucket to full, or releases a client from policies.",
		Complexity: "O(log n) in the keys of one slot, for each bucket",
		Flags:      FlagWrite | FlagFast, Keys: oneKey(), Category: sharedCategory("rl.reset"),
		Args:  append([]Arg{{Name: "key", Type: TypeKey}}, policyArgs()...),
		Reply: "integer: 1, or 0 if the key was unknown or full; with POLICY *, the number of buckets that were not full or had a penalty",
		Help: []string{
			"Without POLICY, it resets only a key of RL.ALLOW. To release a client that RL.CHECK denies, use RL.RESET client POLICY *.",
			policyFormHelp + " The reset also ends the policy's PENALTY for this bucket.",
			"POLICY * resets the client's buckets in all policies, also in those for other tiers, endpoints and attributes; at most 10000 of those are searched. It skips a bucket that clients share, and one whose PER needs a value that neither the command nor the policy gives. If a policy is named *, POLICY * means only that policy.",
			domainFormHelp,
			"The user's key patterns must match the bucket's client, and be ~* for a bucket without one.",
			"A full bucket counts too if an undo or a failed node might have brought units back to it. The reset prevents that.",
			"In a cluster, the reset of a quota replies when the owner and the replica have saved it. After the error outcome unknown, repeat it.",
			"A block (LIMIT 0) is a policy and has no bucket, so no reset lifts it. Delete it with RL.POLICY.DEL.",
			"Other nodes may repeat a cached denial for up to one second.",
		},
		Run: runResetKey,
	}
}

func runResetKey(c *Call) error {
	c.Args = cloneArgs(c.Args) // they must outlast a wait
	r := c.reader()
	request := policy.Request{Client: r.key()}
	name := r.policyRequest(&request)
	if err := r.end(); err != nil {
		return c.logRefusal(c.entry, err)
	}
	// A transaction must keep its locks, and another node has already chosen the bucket.
	if name == nil || c.S.InExec() || c.forwarded != nil || !c.ops().ResetNeedsLatest(string(name)) {
		return c.resetNamed(name, &request)
	}
	e, args := c.entry, c.Args
	await(c, "", c.ops().CatchUp, func(*policy.View) {
		c.entry, c.Args = e, args
		if err := c.resetNamed(name, &request); err != nil {
			c.fail(err)
		}
	})
	return nil
}

// resetNamed resets what request selects in the policy with the given name, or a key if that is nil.
func (c *Call) resetNamed(name []byte, request *policy.Request) error {
	request.Now = c.Now
	// Another node forwards one command for each bucket, so its * is the name of a policy.
	if view, err := c.d.engine.Policies(); err == nil && string(name) == "*" && view.Get("*") == nil && c.forwarded == nil {
		if _, err := decide.Identify(view, request); err != nil {
			return c.logRefusal(c.entry, err)
		}
		return c.reset(string(request.Client), c.d.buckets.ClientBuckets(view, request), (*buckets.Reset).ClientResult)
	}
	bucket, err := c.bucketOf(name, request)
	if err != nil {
		return c.logRefusal(c.entry, err)
	}
	var client string
	if name != nil {
		client = string(bucket.Name)
	}
	return c.reset(client, []owner.Bucket{bucket}, (*buckets.Reset).Result)
}

// reset fills all, and replies with the number of the buckets that result returns. client is "" for keys.
func (c *Call) reset(client string, all []owner.Bucket, result func(*buckets.Reset) ([]bucketname.State, error)) error {
	caller := c.caller()
	if err := c.ops().CheckReset(caller, client, all); err != nil {
		return errorCode("NOPERM", "%s", err)
	}
	own := c.forwarded == nil // otherwise the sender records the reset, and waits until it is safe
	reset := c.d.buckets.NewReset(all, own, c.Now)
	return c.ask(func() error {
		refilled, err := result(reset)
		if own {
			c.ops().RecordReset(caller, client, refilled, err)
		}
		if err != nil {
			return err
		}
		if wait := reset.Safeguard(); own && wait != nil {
			c.replyWhenSafe(wait, len(refilled))
		} else {
			c.W.Int(int64(len(refilled)))
		}
		return nil
	}, reset.Operations...)
}

// replyWhenSafe replies to a reset once no failure can undo it.
func (c *Call) replyWhenSafe(wait func(done func(error)), refilled int) {
	var failure error
	c.replyAfter(func(wake func()) {
		wait(func(err error) {
			failure = err
			wake()
		})
	}, func() error {
		if failure == nil {
			c.W.Int(int64(refilled))
		}
		return failure
	})
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
