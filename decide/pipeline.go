package decide

import (
	"slices"

	"github.com/rlserver/rlserver/decide/owner"
)

// Caller is the user of a Pipeline. It records the slots that its unsent replies depend on. Before
// it replies, it checks with Engine.Confirm that this node still owns them. *resp.Session
// implements it.
type Caller interface {
	// ID returns an arbitrary number for choosing a counter shard, to reduce contention.
	ID() int64
	// Decided records that the reply to the current request depends on a slot version.
	// Confirmation.StillOwns takes the same arguments.
	Decided(slot uint16, version uint64, confirmed bool)
	// Undecided deletes the last n records of Decided.
	Undecided(n int)
	// Owes reports whether there are unsent replies to earlier requests that are valid only while
	// this node owns their slots.
	Owes() bool
	// InExec reports whether a transaction is running.
	InExec() bool
	// EndIsolation unlocks the slots of the running transaction, and calls Pipeline.UseUnlocked.
	EndIsolation()
}

// Pending is a request that has no result yet.
//
// If Blocks is false, the caller may make more calls first; together they are a batch.
// It then starts all Pendings of the batch, waits until all have woken, and finishes
// all of them before its next call. If Blocks is true, the caller makes no more calls:
// it completes the earlier Pendings in that way, and then this one.
type Pending interface {
	Blocks() bool
	// Start begins the work, and calls wake once when the caller need not wait for it any longer.
	// wake may run on any goroutine, or within Start.
	Start(wake func())
	// Finish returns exactly one of: the request's result, another Pending to wait for, or an
	// error.
	Finish(now int64) (*Result, Pending, error)
}

// Pipeline decides the requests of one Caller, and never waits for another node.
// The requests for one slot take effect in their order. A Pipeline is not safe for
// concurrent use, and the Caller must validate the arguments.
//
// A method that returns a *Result, a Pending and an error sets exactly one of them.
// The *Result is valid until the next call.
type Pipeline struct {
	// BeforeForward, if set, is called when Allow or Ask finds that another node owns
	// the bucket. If it returns an error, they return that error.
	BeforeForward func() error

	e      *Engine
	caller Caller
	lane   uint64
	result Result
	envoy  envoyOptions // set during CheckCall

	access      owner.Access
	lockedSlots []uint16 // the slots that a running transaction has locked, sorted; otherwise nil

	queue         forwardQueue
	check         *matcher        // nil before the first check
	lastCounters  []cachedCounter // counters of the policies of the last Check
	skipGateUntil int64           // until then, requests do not wait for others' replies (see gate)
}

// NewPipeline returns a Pipeline for caller.
func (e *Engine) NewPipeline(caller Caller) *Pipeline {
	p := &Pipeline{e: e, caller: caller, lane: uint64(caller.ID())}
	p.UseUnlocked()
	return p
}

// FreeBuffers releases the memory that p keeps for reuse. No request may be pending.
func (p *Pipeline) FreeBuffers() { p.queue, p.check, p.lastCounters = forwardQueue{}, nil, nil }

// locate returns the slot version, and whether this node executes the current request for slot. If
// it does, locate records the slot with the Caller, which checks ownership again before it replies.
// Otherwise the request has to be forwarded. The errors are ErrFlushFirst and ErrNotExecuted.
func (p *Pipeline) locate(slot uint16) (version uint64, local bool, err error) {
	version, local = p.e.cfg.Ownership.Serve(slot)
	// If an earlier request for the slot is queued for forwarding, forward this one too, even if
	// this node has gained the slot since. Otherwise they would run in the wrong order.
	if local && !p.queue.contains(slot) {
		p.caller.Decided(slot, version, false)
		return version, true, nil
	}
	if !p.forwards() {
		return 0, false, notServed(slot)
	}
	if inHandover := p.e.cfg.Forwarding.InHandover; p.caller.Owes() && inHandover != nil && inHandover(slot) {
		return 0, false, ErrFlushFirst
	}
	return version, false, nil
}

func (p *Pipeline) beforeForward() error {
	if p.BeforeForward == nil {
		return nil
	}
	return p.BeforeForward()
}

func (p *Pipeline) forwards() bool { return p.e.cfg.Forwarding != nil }

// UseLocked makes p reach buckets through access, which belongs to a transaction that
// has locked the given slots. slots must be sorted.
func (p *Pipeline) UseLocked(slots []uint16, access owner.Access) {
	p.lockedSlots, p.access = slots, access
}

// UseUnlocked makes p access buckets through the engine's store, instead of through the locked
// slots of a transaction (see UseLocked).
func (p *Pipeline) UseUnlocked() { p.UseLocked(nil, p.e.cfg.Store) }

// avoidDeadlock prepares for an access to slot. If the running transaction has locked other slots
// but not this one, it unlocks them. Two transactions could otherwise wait for each other's slots.
// The transaction's next command locks its slots again.
func (p *Pipeline) avoidDeadlock(slot uint16) {
	if p.lockedSlots == nil {
		return
	}
	if _, locked := slices.BinarySearch(p.lockedSlots, slot); !locked {
		p.caller.EndIsolation()
	}
}
