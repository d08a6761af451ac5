package decide

import (
	"bytes"
	"errors"
	"math"
	"strings"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// ownerRequest is one request to the node that owns its buckets. Every reply and every failure ends
// in complete. It is not accessed while it is in flight, and can be reused afterwards.
type ownerRequest struct {
	exchange
	check        // the buckets, and after complete their decisions
	data  []byte // the encoded request
}

// exchange holds the fields of an ownerRequest that each use sets anew.
type exchange struct {
	e    *Engine
	next continuation
	op   byte
	slot uint16 // the Forwarder sends the request to the owner of this slot
	sent int64
	id   state.TakeID

	stage     stage
	givenBack bool // giveBack is returning the charge, whatever the outcome turns out to be

	resets    bool // the command makes its bucket full
	pauses    bool // the command pauses its bucket
	returns   bool // it gives units back, and no client waits for it
	local     bool // this node has executed it
	fallsBack bool // the fallback decides if the owner does not
	retries   bool // if a slot has moved, next repeats the request, so the fallback is not needed

	gate  *gate // other requests wait here for the reply; may be nil
	gated int   // the index of the gate's bucket
	// gateRun is the request's 1-based position among consecutive queued requests that passed the gate.
	gateRun int64

	// complete sets the remaining fields.

	outcome   outcome
	slotMoved bool   // nothing was executed, and next must repeat the request
	fellBack  bool   // the fallback has replaced the owner
	err       error  // why there is no reply
	clientErr error  // the error for the client, if the fallback makes no decision
	reply     []byte // the reply to an operation that has no decisions
}

// continuation is what follows a completed request. It runs on any goroutine, and must not block.
type continuation interface{ advance() }

type continueWith func()

func (f continueWith) advance() { f() }

// ownerRequests is the only implementation of Questions.
type ownerRequests []*ownerRequest

// Len implements Questions.
func (q *ownerRequests) Len() int { return len(*q) }

// Question implements Questions.
func (q *ownerRequests) Question(i int) (slot uint16, request []byte) {
	r := (*q)[i]
	return r.slot, r.data
}

// Answered implements Questions.
func (q *ownerRequests) Answered(i int, reply []byte, err error) {
	r := (*q)[i]
	if err == nil {
		err = r.readReply(reply)
	}
	r.complete(err)
}

// ReturnsUnits tells the Forwarder to send the request even to an owner that has not answered recently.
func (q *ownerRequests) ReturnsUnits() bool { return len(*q) == 1 && (*q)[0].returns }

// add appends r, whose data must be encoded.
func (q *ownerRequests) add(r *ownerRequest) {
	r.deleteDenialsIfUnitsReturn()
	*q = append(*q, r)
}

// sendAlone sends r at once, outside any batch. It uses the memory of q until r is complete.
func (q *ownerRequests) sendAlone(r *ownerRequest) {
	*q = (*q)[:0]
	q.add(r)
	r.e.cfg.Forwarding.Forwarder.Ask(q)
}

// message returns the request for the owner of r.buckets.
func (r *ownerRequest) message() *wireRequest {
	return &wireRequest{policies: !r.keyed, buckets: r.buckets, req: r.asked(), id: r.id, newestPolicy: r.newestPolicy}
}

func (r *ownerRequest) encode() { r.data = r.message().append(r.data[:0], r.op) }

// readReply decodes the owner's decisions, or keeps a reply that has none. After an early charge, the request
// is no longer a peek.
func (r *ownerRequest) readReply(reply []byte) error {
	if !hasDecisions(r.op) {
		r.reply = bytes.Clone(reply)
		return nil
	}
	rest, err := readDecisions(reply, r.decisions)
	if len(rest) > 0 && rest[0] == chargedEarly && r.stage == stageEarly {
		r.stage = stageCharge
		rest = rest[1:]
	}
	if len(rest) > 0 {
		return r.readNewerPolicies(rest)
	}
	return err
}

// readNewerPolicies decodes b, the end of an owner's reply. It lists the policies for which the
// owner used a newer version than this node knows. The request adopts those versions, so that the
// client's reply shows the limits that were applied.
func (r *ownerRequest) readNewerPolicies(b []byte) error {
	for list := wire.NewReader(b); list.Len() > 0; {
		var newer policy.Ask
		i, version := int(list.Byte()), uint64(list.AtMost(math.MaxInt64))
		if readSpec(&list, &newer); list.Err() != nil || i >= len(r.buckets) || r.newestPolicy == 0 {
			return ErrMalformed
		}
		rule, bucket := *r.rules[i], &r.buckets[i]
		rule.Version, rule.Penalty = version, newer.Penalty
		rule.Limit, rule.Window = newer.Spec.Limit, newer.Spec.Window
		rule.Spec, bucket.Spec = newer.Spec, newer.Spec
		bucket.Strict, bucket.Penalty = newer.Strict, newer.Penalty
		r.rules[i] = &rule
	}
	return nil
}

// complete ends the request, which failed with err unless that is nil. It updates the denial cache and
// the gate at once, because other pipelines depend on them.
func (r *ownerRequest) complete(err error) {
	r.deleteDenialsIfUnitsReturn() // even after an error, because the owner may have executed the request
	if r.pauses {
		r.rememberPause()
	} else {
		r.forgetIfUnitsReturned(err)
	}
	if err == nil {
		r.outcome = outcomeAnswered
		r.cacheDenials()
		r.rememberDenials()
	} else {
		r.setOutcome(classify(err, r.charges && r.stage != stagePeek))
		// An owner's error arrives as text, so errors.Is cannot find ErrNotOwner.
		r.slotMoved = r.retries && errors.Is(r.err, ErrNotExecuted) && strings.Contains(err.Error(), ErrNotOwner.Error())
		r.fellBack = r.fallsBack && !r.slotMoved
	}
	if r.gate != nil {
		r.gate.reopen(r.buckets[r.gated].Request(r.req), r.decisions[r.gated], err)
	}
	if r.fellBack {
		r.clientErr = r.e.fallBack(&r.check, r.asked(), r.e.cfg.Clock(), r.err)
	}
	r.next.advance()
}

// deleteDenialsIfUnitsReturn deletes the cached denials that the request can make wrong. A request with
// an ID can return units or add debt, and a command that writes can refill its bucket.
func (r *ownerRequest) deleteDenialsIfUnitsReturn() {
	if r.req.ID != 0 || r.op == opCommand && r.charges {
		for i := range r.buckets {
			r.e.denials.deleteKey(r.buckets[i].Key, r.e.cfg.Clock())
		}
	}
}

func (r *ownerRequest) cacheDenials() {
	for i := range r.decisions {
		if isDenial(r.decisions[i]) && r.cacheable(i) {
			r.e.denials.store(r.remoteBucket(i), r.req, r.decisions[i], r.sent, r.e.cfg.Clock())
		}
	}
}
