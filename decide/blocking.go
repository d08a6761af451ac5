package decide

import (
	"context"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Allow validates a request and decides it with the bucket of key. If another node owns the key,
// Allow waits for its reply. After a local decision, Allow confirms that this node still owns the
// slot. If spec.Burst is 0, it defaults to spec.Limit.
//
// If ctx ends first, the error wraps ctx.Err(). Its kind is ErrOutcomeUnknown if a
// charge was in flight, and otherwise ErrNotExecuted. Stats does not count such a call.
func (e *Engine) Allow(ctx context.Context, key []byte, spec limit.Spec, req limit.Request) (Result, error) {
	spec, err := e.ValidateAllow(key, spec, req)
	if err != nil {
		e.CountError(err)
		return Result{}, err
	}
	c := e.beginCall()
	defer c.end()
	return c.run(ctx, req,
		func(now int64) (*Result, Pending, error) { return c.p.Allow(key, spec, req, now) },
		func(now int64) (*Result, error) { return c.p.AllowLost(key, spec, req, now) })
}

// Check is like Allow, but decides with the policies that match the request attributes in about.
func (e *Engine) Check(ctx context.Context, about *policy.Request, req limit.Request) (Result, error) {
	c := e.beginCall()
	defer c.end()
	if err := e.ValidateCheck(&c.about, about, req); err != nil {
		e.CountError(err)
		return Result{}, err
	}
	return c.run(ctx, req,
		func(now int64) (*Result, Pending, error) { return c.p.Check(&c.about, req, now) },
		func(now int64) (*Result, error) { return c.p.CheckLost(&c.about, req, now) })
}

// blockingCall is the reusable state of one blocking method, such as Engine.Allow. It is the Caller of its
// own Pipeline, on which it runs one request and waits for the result.
type blockingCall struct {
	p         *Pipeline
	id        int64
	about     policy.Request
	usedSlots usedSlots
	hits      arena[hitStep]
	rule      policy.Rule // holds the fallback mode of hits

	woken chan struct{}
	wake  func() // wakeOrCorrect, bound once to save an allocation

	abandoned   Pending  // what the call has stopped waiting for; it may still use the Pipeline
	corrections []func() // these run when it is complete
}

func (e *Engine) beginCall() *blockingCall {
	if c, ok := e.blockingCalls.Get().(*blockingCall); ok {
		return c
	}
	c := &blockingCall{id: e.lastCaller.Add(1), woken: make(chan struct{}, 1)}
	c.p, c.wake = e.NewPipeline(c), c.wakeOrCorrect
	return c
}

// end returns c to the pool, unless the call was canceled while it waited. The outstanding reply of
// such a call would reach the next request that used c.
func (c *blockingCall) end() {
	if c.abandoned != nil {
		c.p.e.correcting.Add(correctionBytes) // so that a stopping node waits
		c.wakeOrCorrect()
		return
	}
	resetRequest(&c.about)
	c.usedSlots = c.usedSlots[:0]
	if c.p.queue.tasks > 0 {
		c.p.queue.clear() // after an error, it can have unsent requests
	}
	c.p.e.blockingCalls.Put(c)
}

// run calls decide and waits for its result. If this node can no longer serve a slot that the
// result depends on, run returns the result of calling lost instead.
func (c *blockingCall) run(ctx context.Context, req limit.Request, decide func(now int64) (*Result, Pending, error), lost func(now int64) (*Result, error)) (Result, error) {
	if err := c.p.e.admit(ctx); err != nil {
		return Result{}, err
	}
	return c.runAdmitted(ctx, req, decide, lost)
}

// runAdmitted is run after admit. It fails because of ctx only while it waits for another node.
func (c *blockingCall) runAdmitted(
	ctx context.Context, req limit.Request,
	decide func(now int64) (*Result, Pending, error), lost func(now int64) (*Result, error),
) (Result, error) {
	e := c.p.e
	now := e.cfg.Clock()
	result, pending, err := decide(now)
	for pending != nil {
		if !c.wait(ctx, pending) {
			return Result{}, Canceled(ctx, (req.Charges() || len(c.about.Attrs) > 0 && !req.Peek) && !pending.Blocks())
		}
		now = e.cfg.Clock()
		result, pending, err = pending.Finish(now)
	}
	if err == nil && !c.confirm(now) {
		result, err = lost(now)
	}
	if err != nil {
		return Result{}, err
	}
	return *result, nil
}

// wait starts pending, and reports whether it has woken before ctx ended.
func (c *blockingCall) wait(ctx context.Context, pending Pending) bool {
	c.usedSlots.confirmEarly(c.p.e)
	c.abandoned = pending
	pending.Start(c.wake)
	select {
	case <-ctx.Done():
	case <-c.woken:
		c.abandoned = nil
	}
	return c.abandoned == nil
}

// admit returns an error if the node cannot decide yet, or if ctx has ended.
func (e *Engine) admit(ctx context.Context) error {
	if err := e.Ready(); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return Canceled(ctx, false)
	}
	return nil
}

// confirm waits for the disk, and reports whether this node still owns the slots in which the call
// has decided. decided is the time of those decisions.
func (c *blockingCall) confirm(decided int64) bool {
	if len(c.usedSlots) == 0 {
		return true
	}
	e := c.p.e
	owned := e.Confirm().stillOwnsAll(c.usedSlots)
	if e.cfg.OnConfirmed != nil {
		e.cfg.OnConfirmed(c.id, max(e.cfg.Clock()-decided, 0), len(c.usedSlots))
	}
	return owned
}

// Canceled returns the error of a call after its context has ended.
func Canceled(ctx context.Context, chargeInFlight bool) error {
	if !chargeInFlight {
		return Errorf(ErrNotExecuted, "%w; nothing was charged", ctx.Err())
	}
	return Errorf(ErrOutcomeUnknown, "outcome unknown: %w; the request may have been charged", ctx.Err())
}

// ID implements Caller. It returns the number that selects a shard of the statistics counters.
func (c *blockingCall) ID() int64 { return c.id }

// Decided implements Caller.
func (c *blockingCall) Decided(slot uint16, version uint64, confirmed bool) {
	c.usedSlots = append(c.usedSlots, usedSlot{slot: slot, version: version, confirmed: confirmed})
}

// Undecided implements Caller. It deletes the last n slot versions that Decided recorded.
func (c *blockingCall) Undecided(n int) { c.usedSlots = c.usedSlots[:len(c.usedSlots)-n] }

// Owes implements Caller. It returns false, because a blocking call has no unsent replies to
// earlier requests.
func (*blockingCall) Owes() bool { return false }

// InExec implements Caller. It returns false, because a blocking call is never part of a
// transaction.
func (*blockingCall) InExec() bool { return false }

// EndIsolation implements Caller. It does nothing, because a blocking call has no transaction whose
// slots it could unlock.
func (*blockingCall) EndIsolation() {}
