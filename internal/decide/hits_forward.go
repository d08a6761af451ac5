package decide

import (
	"context"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
)

// forwardHits sends the queued hits to their owners, and waits until all have answered or ctx ends.
func (c *blockingCall) forwardHits(ctx context.Context) {
	b := &c.hits
	b.unanswered.Store(int32(len(b.remote)))
	b.wake, c.waiting = c.wake, true
	c.p.e.cfg.Forwarding.Forwarder.Ask(b)
	select {
	case <-c.woken:
		c.waiting = false
	case <-ctx.Done():
	}
}

// hitBatch holds the hits of one executeHits. It implements Requests for those that other nodes own.
type hitBatch struct {
	steps      arena[hitStep]
	remote     []*hitStep
	unanswered atomic.Int32
	wake       func() // called when unanswered reaches 0
}

// hitStep is the execution of one hit.
type hitStep struct {
	index int // the position in the caller's hits
	local bool
	wire  wireRequest
	data  []byte // the encoded request, if the hit is forwarded

	// The caller may stop waiting before an owner's reply arrives. So for a forwarded hit, it reads
	// decision and err only if answered is set.
	answered atomic.Bool
	decision [1]limit.Decision
	err      error
}

// Len implements Requests. It returns the number of forwarded hits.
func (b *hitBatch) Len() int { return len(b.remote) }

// Question implements Requests. It returns the slot and the encoded form of forwarded hit i.
func (b *hitBatch) Question(i int) (slot uint16, request []byte) {
	return b.remote[i].wire.buckets[0].Slot, b.remote[i].data
}

// Answered implements Requests. It stores the owner's decision or the error of forwarded hit i.
func (b *hitBatch) Answered(i int, reply []byte, err error) {
	s := b.remote[i]
	if s.err = err; err == nil {
		s.err = readOnlyDecisions(reply, s.decision[:])
	}
	s.answered.Store(true)
	if b.unanswered.Add(-1) == 0 {
		b.wake()
	}
}
