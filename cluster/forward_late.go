package cluster

import (
	"errors"

	"github.com/rlserver/rlserver/internal/base/late"
)

// lateReplies stands in for the requests of a call that has timed out, whose memory their sender reuses.
type lateReplies []*late.Reply

// Len implements Questions.
func (l lateReplies) Len() int { return len(l) }

// Question implements Questions. The requests are never sent again.
func (lateReplies) Question(int) (slot uint16, text []byte) { return 0, nil }

// Answered implements Questions.
func (l lateReplies) Answered(i int, answer []byte, err error) { l[i].Deliver(answer, err) }

// failUntil fails each request with a late.Reply that wraps timeout, and that gets its part of the call's reply.
func (p *ownerCall) failUntil(reply *late.Reply, timeout error) {
	replies := make(lateReplies, len(p.requests))
	standIn := &ownerCall{batch: forwarding{requests: replies, notAsked: p.batch.notAsked}, node: p.node}
	for i, q := range p.requests {
		replies[i] = late.New(timeout)
		standIn.requests = append(standIn.requests, inFlight{i: int32(i)})
		p.batch.complete(q, nil, replies[i])
	}
	reply.Then(func(answer []byte, err error) {
		standIn.finish(answer, err)
		for _, returned := range standIn.unserved {
			standIn.batch.fail(returned.requests, notExecuted(standIn.node, errors.New("it did not serve the slot")))
		}
	})
}

// returnsUnits reports whether the requests give units back. They pass an open circuit breaker, because no client
// waits for them, and a slow owner still executes them.
func (a forwarding) returnsUnits() bool {
	q, ok := a.requests.(interface{ ReturnsUnits() bool })
	return ok && q.ReturnsUnits()
}
