package decide

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// ResetClient fills the buckets that belong to the client of about alone, and ends their penalties;
// see policy.View.ClientRules. It returns the number of buckets that were not full or had a penalty.
// It lifts no block. On a gateway it fails, because owners accept resets only from members.
func (e *Engine) ResetClient(ctx context.Context, about *policy.Request) (int64, error) {
	c := e.beginCall()
	defer c.end()
	view, err := c.beginClientCall(about)
	if err != nil {
		return 0, err
	}
	r := c.p.NewReset(e.ClientBuckets(view, &c.about)...)
	if err := c.runBatch(ctx, limit.Request{Cost: 1}, r.Start); err != nil {
		return 0, err
	}
	refilled, err := r.ClientResult()
	if err == nil {
		err = r.awaitSafeguard(ctx)
	}
	return int64(len(refilled)), err
}

// ClientBuckets returns the buckets that ResetClient resets. They are all in the client's slot.
func (e *Engine) ClientBuckets(view *policy.View, about *policy.Request) (all []NamedBucket) {
	for _, own := range view.ClientRules(about) {
		if own.Rule.Blocks() {
			continue
		}
		// If the key is too long, only CheckCall can have used the bucket, under another key.
		if bucket, err := e.Bucket(own.Rule, own.Request); err == nil {
			all = append(all, NamedBucket{Name: about.Client, Rule: own.Rule, Ref: bucket})
		}
	}
	return all
}

// Reset fills buckets and ends their penalties. Call Start, then Result or ClientResult, and then Safeguard.
type Reset struct {
	// Inspect describes a bucket of this node. If it is set, each bucket is read before it is filled.
	Inspect func(*NamedBucket) state.Info

	p         *Pipeline
	buckets   []resetBucket
	safeguard func(slots []uint16, done func(error)) // see Config.Safeguard
}

type resetBucket struct {
	NamedBucket

	local   bool
	before  func() bucketname.State // valid when reply is
	changed bool
	reply   *CommandReply // in place of changed, if another node owns the bucket
}

// NewReset returns a reset of the buckets.
func (p *Pipeline) NewReset(buckets ...NamedBucket) *Reset {
	r := &Reset{p: p, buckets: make([]resetBucket, len(buckets))}
	for i := range buckets {
		r.buckets[i].NamedBucket = buckets[i]
	}
	return r
}

// Start resets the buckets that this node owns, and queues requests for the others. If it has queued any, the
// caller must complete Pipeline.Send before it reads the result. After an error, nothing is changed.
func (r *Reset) Start(now int64) (queued bool, err error) {
	p := r.p
	if begin := p.e.cfg.Safeguard; begin != nil && !p.LocalOnly { // or else the sender waits
		r.safeguard = begin()
	}
	for i := range r.buckets {
		b := &r.buckets[i]
		if b.local, err = p.locateNamed(&b.NamedBucket); err != nil {
			return false, err
		}
	}
	for i := range r.buckets {
		b := &r.buckets[i]
		queued = r.read(b, now) || !b.local || queued
		if !b.local {
			b.reply = p.forwardChange(&b.NamedBucket, "admin", []byte("RL.RESET"), b.Name)
			continue
		}
		p.e.forget(&b.Ref, true)
		if b.Rule == nil {
			b.changed = p.keys.Reset(b.Name, now)
		} else {
			b.changed = p.policies.ResetPolicy(b.Ref, now)
		}
		b.changed = b.changed || p.e.slotLacksCopy(b.Ref.Slot)
	}
	return queued, nil
}

// Safeguard returns a function that waits until no failure can undo the reset of its quotas, or nil if the caller may
// reply at once. Shorter windows do not wait, because an application may reset one after each login.
func (r *Reset) Safeguard() func(done func(error)) {
	if r.safeguard == nil {
		return nil
	}
	var slots []uint16
	for i := range r.buckets {
		if before := r.buckets[i].before(); before.IsQuota() {
			slots = append(slots, r.buckets[i].Ref.Slot)
		}
	}
	if len(slots) == 0 {
		return nil
	}
	return func(done func(error)) {
		r.safeguard(slices.Compact(slots), func(err error) {
			if err != nil {
				err = errorf(ErrOutcomeUnknown, "outcome unknown: the reset was made, but a failure could still undo it; repeat it (%v)", err)
			}
			done(err)
		})
	}
}

// awaitSafeguard is Safeguard for a blocking method.
func (r *Reset) awaitSafeguard(ctx context.Context) error {
	wait := r.Safeguard()
	if wait == nil {
		return nil
	}
	result := make(chan error, 1)
	wait(func(err error) { result <- err })
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return canceled(ctx, true)
	}
}

// Detoured reports whether a detour that has not been undone leads to a bucket.
func Detoured(view *policy.View, bucket []byte, now int64) bool {
	return slices.ContainsFunc(view.Detours(bucket, 0, now), func(d policy.Detour) bool {
		return d.UndoneBy == 0 && bytes.Equal(d.To, bucket)
	})
}

// notePartial says in s whether b may stand for more units than it has.
func (e *Engine) notePartial(s *bucketname.State, b *NamedBucket, now int64) {
	s.Detoured = b.Rule != nil && e.cfg.Policies != nil && Detoured(e.cfg.Policies.View(), b.Ref.Key, now)
	s.Awaited = e.slotLacksCopy(b.Ref.Slot)
}

// read sets b.before, and reports whether it has queued a request for that.
func (r *Reset) read(b *resetBucket, now int64) (queued bool) {
	s := bucketname.State{Name: b.Listed(), Spec: b.Ref.Spec, Unknown: true}
	r.p.e.notePartial(&s, &b.NamedBucket, now)
	b.before = func() bucketname.State { return s }
	stored := func(info state.Info, err error) bucketname.State {
		s.Spec = info.Spec
		s.Used = info.Spec.Burst - info.Remaining
		s.Unknown = err != nil
		return s
	}
	switch {
	case r.Inspect == nil:
	case b.Ref.Spec.Limit > 0:
		q := r.p.emptyUsageQuery()
		q.x.peeks = []policyPeek{{rule: b.Rule, bucket: b.Ref}}
		queued, notStarted := q.Start(now)
		b.before = func() bucketname.State {
			if usage, err := q.Results(); err == nil && notStarted == nil {
				s.Used, s.Unknown = usage[0].Used, false
			}
			return s
		}
		return queued
	case b.local: // only the bucket knows its limit
		s = stored(r.Inspect(&b.NamedBucket), nil)
	default:
		reply := r.p.ForwardCommand(b.command("read", []byte("RL.INSPECT"), b.Name), nil)
		b.before = func() bucketname.State { return stored(reply.info()) }
		return true
	}
	return false
}

// Result returns the buckets that the reset has changed, as they were, and the first owner's error. A full bucket
// is among them if it had a penalty, or if an undo or a failed node would have brought units back to it.
func (r *Reset) Result() (refilled []bucketname.State, first error) {
	for i := range r.buckets {
		b := &r.buckets[i]
		if b.reply != nil {
			var err error
			b.changed, err = b.reply.Bool()
			first = cmp.Or(first, err)
		}
		if b.changed {
			refilled = append(refilled, b.before())
		}
	}
	return refilled, first
}

// ClientResult is Result for ClientBuckets. Its error says how far the reset got.
func (r *Reset) ClientResult() ([]bucketname.State, error) {
	refilled, _ := r.Result()
	var cause error
	failed := 0
	for i := range r.buckets {
		if reply := r.buckets[i].reply; reply != nil {
			if _, err := reply.Bool(); err != nil {
				failed++
				cause = cmp.Or(cause, reply.err, errors.New(Quote(bytes.TrimSpace(reply.reply))))
			}
		}
	}
	switch {
	case failed == 0:
		return refilled, nil
	case failed < len(r.buckets):
		return refilled, errorf(ErrOutcomeUnknown, "outcome unknown: the client's owner did not confirm %d of %d buckets, and the others were reset; repeat the reset (%v)", failed, len(r.buckets), cause)
	case errors.Is(cause, ErrNotExecuted):
		return nil, errorf(ErrNotExecuted, "%v; repeat the reset", cause)
	}
	return nil, errorf(ErrOutcomeUnknown, "outcome unknown: the client's owner did not confirm the reset; repeat it (%v)", cause)
}
