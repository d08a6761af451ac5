package state

import (
	"bytes"
	"math/bits"

	"github.com/rlserver/rlserver/limit"
)

// A penalty is stored as a second policy bucket in the slot of the bucket that was exceeded. So
// files, replicas and handovers carry it like any other bucket. It is a token bucket that is emptied
// when the penalty starts, and its Window is the penalty's length.
//
// The penalty runs until the first unit has refilled. If the denied request must wait longer for its
// own bucket, the penalty's bucket has enough units to cover that wait. No new penalty starts until
// they have refilled or a request is allowed. Otherwise retries would extend the reported wait.

// penaltyPrefix turns a bucket's key into the key of its penalty. No policy's key begins with these
// bytes, because they are an overlong encoding of a name's length. Files contain them.
const penaltyPrefix = "\x80\x00"

// locatePenalty returns the address of the penalty of the policy bucket at. Its key is stored in buf.
func (s *Store) locatePenalty(at *address, buf *[]byte) address {
	*buf = append(append((*buf)[:0], penaltyPrefix...), at.key...)
	return s.locatePolicy(at.slot.number, *buf)
}

// isPenalty reports whether e stores a penalty.
func (e *entry) isPenalty() bool {
	return e.policy() && bytes.HasPrefix(e.key(), []byte(penaltyPrefix))
}

func (r *Record) isPenalty() bool { return r.Policy && bytes.HasPrefix(r.Key, []byte(penaltyPrefix)) }

// penaltyLeft returns the nanoseconds until the penalty b ends, or 0 if it has ended. length is the
// policy's current PENALTY, which applies if it is shorter than the PENALTY at the start of b.
func penaltyLeft(spec limit.Spec, b *limit.Bucket, length, now int64) int64 {
	elapsed := spec.Burst*spec.Window - limit.FullIn(spec, b, now)
	return max(min(spec.Window, length)-elapsed, 0)
}

func (s *Store) penaltyLeft(sl *slot, e *entry, length, now int64) int64 {
	return penaltyLeft(*s.specs.at(e.bits), new(sl.bucket(e)), length, now)
}

// applyPenalty turns d, the result of a peek at p's bucket, into a denial if a penalty is running.
// If d denies a real request, it starts the penalty first. The slot must be locked.
func (s *Store) applyPenalty(t *multiDecide, p *part, d *limit.Decision) {
	p.endedPenalty = nil
	if p.req.End || p.idState != limit.IDUnknown {
		return // the request was allowed earlier, and may finish
	}
	buf, ok := s.penaltyKeys.Get().(*[]byte)
	if !ok {
		buf = new([]byte)
	}
	defer s.penaltyKeys.Put(buf)
	q := decideArgs{address: s.locatePenalty(&p.address, buf), now: p.now}
	e := q.slot.find(&q.address)
	if d.Allowed == 0 && p.startsPenalty() && (e == nil || s.fullIn(q.slot, e, p.now) == 0) {
		if e != nil {
			s.deleteEntry(q.slot, q.hash, e)
		}
		e = s.startPenalty(t, &q, p.penalty, d.WaitMS)
	}
	if e == nil {
		return
	}
	left := s.penaltyLeft(q.slot, e, p.penalty, p.now)
	if left == 0 {
		p.endedPenalty, p.penaltyHash = e, q.hash
		return
	}
	if d.Allowed > 0 {
		// The times in d assume that the request is charged.
		d.WaitMS, d.ResetMS = 0, s.resetMS(p)
	}
	leftMS := (left-1)/1e6 + 1
	d.Allowed, d.Remaining, d.ResetMS = 0, 0, max(d.ResetMS, leftMS)
	if d.WaitMS >= 0 {
		d.WaitMS = max(d.WaitMS, leftMS)
	}
}

// startsPenalty reports whether a denial by p's bucket starts its penalty. It does not while a strict
// bucket refills after a data loss, because every client is denied then.
func (p *part) startsPenalty() bool {
	missing := p.initialBucket()
	return p.req.Cost > 0 && (!p.req.Peek || p.trial) && limit.FullIn(p.spec, &missing, p.now) == 0
}

// resetMS returns the milliseconds until p's bucket is full.
func (s *Store) resetMS(p *part) int64 {
	stored, b, since := p.spec, p.initialBucket(), p.now
	if e := p.entry; e != nil {
		stored, b = *s.specs.at(e.bits), p.slot.bucket(e)
		since = s.since(e, &stored, &p.spec, p.now)
	}
	d, _ := limit.DecideSince(stored, p.spec, &b, since, p.now, limit.Request{})
	return d.ResetMS
}

// startPenalty stores a penalty at q, and adds its size to t.penaltyBytes. waitMS is the wait of the
// exceeded bucket. It returns nil if the spec table is full.
func (s *Store) startPenalty(t *multiDecide, q *decideArgs, length, waitMS int64) *entry {
	wait := min(max(waitMS, 1), limit.MaxWindow/1e6) * 1e6
	// Round the units up to a power of two, so that a policy's penalties need only a few specs.
	spec := limit.Spec{Limit: 1, Window: length, Burst: 1 << bits.Len64(uint64((wait-1)/length))}
	id, added, ok := s.specs.acquire(spec)
	if !ok {
		return nil
	}
	if added {
		t.penaltyBytes += specBytes
	}
	b := limit.Spent(spec, q.now)
	t.penaltyBytes += newBytes(len(q.key), &b)
	return s.insertEntry(q, id, &b, s.collect)
}

// endPenalty deletes the penalty of the policy bucket at, and reports whether it was running.
func (s *Store) endPenalty(holder *Held, at *address, length, now int64) bool {
	penalty := s.locatePenalty(at, new([]byte))
	at.slot.lockFor(holder)
	defer at.slot.mu.Unlock()
	e := at.slot.find(&penalty)
	if e == nil {
		return false
	}
	running := length > 0 && s.penaltyLeft(at.slot, e, length, now) > 0
	s.deleteAndRecord(at.slot, penalty.hash, e, s.collect, mustRecord)
	return running
}
