package commands

import (
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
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
		return c.reset(string(request.Client), c.d.engine.ClientBuckets(view, request), (*decide.Reset).ClientResult)
	}
	bucket, err := c.bucketOf(name, request)
	if err != nil {
		return c.logRefusal(c.entry, err)
	}
	var client string
	if name != nil {
		client = string(bucket.Name)
	}
	return c.reset(client, []decide.NamedBucket{bucket}, (*decide.Reset).Result)
}

// reset fills buckets, and replies with the number of those that result returns. client is "" for keys.
func (c *Call) reset(
	client string, buckets []decide.NamedBucket, result func(*decide.Reset) ([]bucketname.State, error),
) error {
	reset, caller := c.pipeline.NewReset(buckets...), c.caller()
	if err := c.ops().CheckReset(caller, client, buckets); err != nil {
		return errorCode("NOPERM", "%s", err)
	}
	if c.forwarded == nil { // otherwise the sender records the reset
		reset.Inspect = c.inspectLocal
	}
	return c.startAndReply(reset.Start, func() error {
		refilled, err := result(reset)
		if c.forwarded == nil {
			c.ops().RecordReset(caller, client, refilled, err)
		}
		if err != nil {
			return err
		}
		if wait := reset.Safeguard(); wait != nil {
			c.S.Defer(&pendingReset{c: c, entry: c.entry, wait: wait, refilled: len(refilled)})
		} else {
			c.W.Int(int64(len(refilled)))
		}
		return nil
	})
}

// pendingReset is a reset whose reply waits until no failure can undo it.
type pendingReset struct {
	c        *Call
	entry    *entry
	wait     func(done func(error))
	refilled int
	err      error
}

// Start implements resp.Pending.
func (p *pendingReset) Start(wake func()) {
	p.wait(func(err error) {
		p.err = err
		wake()
	})
}

// Finish implements resp.Pending.
func (p *pendingReset) Finish(_ *resp.Session, w *resp.Writer, now int64) {
	p.c.resume(p.entry, w, now)
	if p.err != nil {
		p.c.fail(p.err)
		return
	}
	w.Int(int64(p.refilled))
}

func (c *Call) inspectLocal(b *decide.NamedBucket) state.Info {
	if b.Rule == nil {
		info, _ := c.keyOps().Inspect(b.Name, c.Now)
		return state.Info(info)
	}
	info, _ := c.policyOps().InspectPolicy(b.Ref.Slot, b.Ref.Key, c.Now)
	return state.Info(info)
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
