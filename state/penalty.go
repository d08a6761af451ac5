package state

import (
	"math/bits"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// A penalty is an entry in the slot of the bucket that was exceeded. It is a token bucket that is emptied
// when the penalty starts, and its Window is the penalty's length.
//
// The penalty runs until the first unit has refilled. If the denied request must wait longer for its
// own bucket, the penalty's bucket has enough units to cover that wait. No new penalty starts until
// they have refilled or a request is allowed. Otherwise retries would extend the reported wait.

// applyPenalty turns d, the result of a peek at p's bucket, into a denial if a penalty is running.
// If d denies a real request, it starts the penalty first, unless only reserved units are in the way.
// The slot must be locked.
func (s *Store) applyPenalty(t *multiDecide, p *part, d *limit.Decision) {
	p.penaltyEnded = false
	if p.req.End || p.idState != limit.IDUnknown {
		return // the request was allowed earlier, and may finish
	}
	buf := s.penaltyKeys.Get().(*[]byte)
	defer s.penaltyKeys.Put(buf)
	*buf = append(append((*buf)[:0], kinds[penaltyKind].prefix...), p.key...)
	q := s.locatePolicy(p.slot.number, *buf)
	e := q.slot.find(&q)
	if d.Allowed == 0 && s.specs.fullIn(q.slot, e, p.now) == 0 { // until it is full, an earlier penalty holds off a new one
		if s.fitsWithoutReserved(p, d) {
			d.WaitMS = min(d.WaitMS, account.ReservedWaitMS)
		} else if p.startsPenalty() {
			s.Accounts.write(&q, newPenalty(p.penalty, d.WaitMS, p.now))
			e, t.stored = q.slot.find(&q), true
		}
	}
	if e == nil {
		return
	}
	left := account.PenaltyLeft(*s.specs.at(e.bits), new(q.slot.bucket(e)), p.penalty, p.now)
	if left == 0 {
		p.penaltyEnded = true
		return
	}
	s.withhold(p, d, left)
}

// withhold turns d, the result of a peek at p's bucket, into a denial for at least left nanoseconds.
func (s *Store) withhold(p *part, d *limit.Decision, left int64) {
	if d.Allowed > 0 {
		// The times in d assume that the request is charged.
		d.WaitMS, d.ResetMS = 0, s.peek(p.entry, &p.decideArgs, limit.Request{}).ResetMS
	}
	leftMS := (left-1)/1e6 + 1
	d.Allowed, d.Remaining, d.ResetMS = 0, 0, max(d.ResetMS, leftMS)
	if d.WaitMS >= 0 {
		d.WaitMS = max(d.WaitMS, leftMS)
	}
}

// fitsWithoutReserved reports whether p's bucket, which has returned the denial d, would allow the request without
// the units that are only reserved.
func (s *Store) fitsWithoutReserved(p *part, d *limit.Decision) bool {
	if p.entry == nil || d.WaitMS < 0 {
		return false
	}
	reserved := account.OnlyReserved(*s.specs.at(p.entry.bits), new(p.slot.bucket(p.entry)), p.now)
	if reserved == 0 {
		return false
	}
	larger := p.decideArgs
	larger.spec.Burst += reserved
	return s.peek(p.entry, &larger, p.req).Allowed > 0
}

// startsPenalty reports whether a denial by p's bucket starts its penalty. It does not while a strict
// bucket refills after a data loss, because every client is denied then.
func (p *part) startsPenalty() bool {
	return p.req.Cost > 0 && (!p.req.Peek || p.trial) && !account.StartsSpent(&p.spec, p.strict, p.slot.lossAt, p.now)
}

// newPenalty returns a penalty that starts at now. waitMS is the wait of the exceeded bucket.
func newPenalty(length, waitMS, now int64) *account.Count {
	wait := min(max(waitMS, 1), limit.MaxWindow/1e6) * 1e6
	// Round the units up to a power of two, so that a policy's penalties need only a few specs.
	spec := limit.Spec{Limit: 1, Window: length, Burst: 1 << bits.Len64(uint64((wait-1)/length))}
	return &account.Count{Spec: spec, Bucket: limit.Spent(spec, now), Written: now}
}
