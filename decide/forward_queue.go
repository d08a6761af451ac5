package decide

import (
	"slices"
	"sync/atomic"
)

// forwardQueue holds the requests of one batch for other nodes. They are sent
// together, so the Forwarder makes one call per owner. The next batch reuses all memory.
type forwardQueue struct {
	requests   ownerRequests
	localParts []*ownerPart // this node's parts of the checks, which Send executes
	slots      [16]uint64   // bit slot%1024 is set for each queued slot; speeds up contains
	sent       bool         // the batch was sent, so the next task begins a new one

	checks arena[remoteCheck]
	others arena[ownerRequest]

	// A task is a check with all its rounds, or any other request. It calls advance when it is complete.
	tasks      int32
	unfinished atomic.Int32 // outstanding tasks, plus one while Send runs
	wake       func()       // called when unfinished reaches 0
}

// Send sends the queued requests of the batch, and calls wake when all are complete.
// Further calls for the same batch call wake at once: the Caller waits for the first
// call anyway, and one wake-up per request would cost more than reading its reply.
func (p *Pipeline) Send(wake func()) {
	q := &p.queue
	if q.sent {
		wake()
		return
	}
	q.sent, q.wake = true, wake
	q.unfinished.Store(q.tasks + 1)
	for _, r := range q.requests {
		if r.gate != nil {
			r.gate.takePermit()
		}
	}
	for _, part := range q.localParts {
		part.execute()
	}
	if len(q.requests) > 0 {
		p.e.cfg.Forwarding.Forwarder.Ask(&q.requests)
	}
	q.advance()
}

// advance counts a task as complete.
func (q *forwardQueue) advance() {
	if q.unfinished.Add(-1) == 0 {
		q.wake()
	}
}

// beginTask must precede the requests of a task.
func (q *forwardQueue) beginTask() {
	if q.sent {
		q.clear()
	}
	q.tasks++
}

// nextCheck returns the memory that the next queued check will use.
func (q *forwardQueue) nextCheck() *remoteCheck {
	if q.sent {
		q.clear()
	}
	return q.checks.spare()
}

// clear empties the queue. No request may be in flight.
func (q *forwardQueue) clear() {
	q.sent, q.tasks = false, 0
	q.requests, q.localParts = q.requests[:0], q.localParts[:0]
	q.checks.used, q.others.used = 0, 0
	clear(q.slots[:])
}

// add queues r, whose data must be encoded.
func (q *forwardQueue) add(r *ownerRequest) {
	if r.gate != nil {
		r.gateRun = q.queuedAt(r.gate) + 1
	}
	q.mark(r.slot)
	for i := 1; i < len(r.buckets); i++ {
		q.mark(r.buckets[i].Slot)
	}
	q.requests.add(r)
}

func (q *forwardQueue) mark(slot uint16) { q.slots[slot/64%16] |= 1 << (slot % 64) }

// queuedAt returns how many consecutive unsent requests at the end of the queue passed the gate g.
// They count towards the number of requests that g lets through to the bucket's owner.
func (q *forwardQueue) queuedAt(g *gate) int64 {
	if n := len(q.requests); !q.sent && n > 0 && q.requests[n-1].gate == g {
		return q.requests[n-1].gateRun
	}
	return 0
}

// contains reports whether the queue has an unsent request for slot.
func (q *forwardQueue) contains(slot uint16) bool {
	if q.sent || len(q.requests) == 0 || q.slots[slot/64%16]&(1<<(slot%64)) == 0 {
		return false
	}
	return slices.ContainsFunc(q.requests, func(r *ownerRequest) bool { return r.touches(slot) })
}

// touches reports whether r is for slot. A part of a check has all buckets of one owner, and r.slot is that of the first.
func (r *ownerRequest) touches(slot uint16) bool {
	for i := 1; i < len(r.buckets); i++ {
		if r.buckets[i].Slot == slot {
			return true
		}
	}
	return r.slot == slot
}

// arena is a pool of values that are all reused in the next batch, to save allocations. A reused
// value keeps its old contents.
type arena[T any] struct {
	values []*T
	used   int
}

// spare returns the value that next will return.
func (a *arena[T]) spare() *T {
	if a.used == len(a.values) {
		a.values = append(a.values, new(T))
	}
	return a.values[a.used]
}

func (a *arena[T]) next() *T {
	value := a.spare()
	a.used++
	return value
}

func (a *arena[T]) inUse() []*T { return a.values[:a.used] }
