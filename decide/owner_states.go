package decide

import (
	"errors"
	"slices"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
)

// stage is how far an ownerRequest is in the rounds of its check. Only an ownerPart has another than stageOnly.
//
//	first round   the owner has   then            when
//	stagePeek     peeked          stageCharge     in its turn, if all parts allow the request
//	stageEarly    peeked          stageCharge     likewise
//	stageEarly    charged         stageCharge     at once, without a second request
//	either        failed          stageFallback   in its turn, if all parts allow the request
type stage uint8

const (
	stageOnly     stage = iota // one request decides
	stagePeek                  // the owner must not charge
	stageEarly                 // the owner may charge under the TakeID, and otherwise peeks
	stageCharge                // the owner charges under the TakeID
	stageFallback              // the fallback charges, and nothing more is sent
)

// peeks reports whether the charge is still to come.
func (s stage) peeks() bool { return s == stagePeek || s == stageEarly }

// outcome is what this node knows about the last message of an ownerRequest.
type outcome uint8

const (
	outcomeNone        outcome = iota // the request has not been completed yet
	outcomeAnswered                   // the owner has executed it
	outcomeNotExecuted                // the owner has changed nothing
	outcomeUnknown                    // the owner may have executed it, and a late reply can still tell
)

// setOutcome records the owner's answer, or the failure err unless that is nil.
func (r *ownerRequest) setOutcome(err error) {
	r.err = err
	if r.operation != nil {
		setResult(r.operation, err)
	}
	switch {
	case err == nil:
		r.outcome = outcomeAnswered
	case errors.Is(err, ErrNotExecuted), errors.Is(err, limit.ErrTooManyIDs):
		r.outcome = outcomeNotExecuted
	default:
		r.outcome = outcomeUnknown
	}
}

// asked returns what the owner or the fallback must decide at this stage. r.req stays the client's request.
func (r *ownerRequest) asked() limit.Request {
	req := r.req
	req.Peek = req.Peek || r.stage.peeks()
	return req
}

// hasTakeID reports whether the owner records the charge, so that it can be undone.
func (r *ownerRequest) hasTakeID() bool { return r.id.By != 0 }

// mayHaveCharged reports whether the owner may have a charge of the completed request that is not being given back.
func (r *ownerRequest) mayHaveCharged() bool {
	switch {
	case !r.charges || r.req.End || r.givenBack:
		return false
	case r.outcome != outcomeAnswered:
		return r.outcome == outcomeUnknown
	}
	return !r.asked().Peek && (r.op == owner.OpOverdraw || !slices.ContainsFunc(r.decisions, isDenial))
}
