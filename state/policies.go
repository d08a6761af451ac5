package state

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Ask identifies a policy bucket and the spec to apply to it.
type Ask = policy.Ask

// DecideAll decides req on several policy buckets atomically: if one denies, none is charged. It
// writes each bucket's decision to out, which must be as long as asks. After a denial, the other
// decisions are those of a peek. A new strict bucket that does not fit in memory denies. A bucket
// that denies may start its penalty; see Ask.Penalty.
//
// DecideAll returns an error and charges nothing if memory is short (ErrNoRoom), if a bucket
// appears twice or has too many IDs, or if AtMost is used with several buckets.
// It retains neither asks nor out. A request with Overdraw must have a single bucket.
func (s *Store) DecideAll(asks []Ask, req limit.Request, now int64, out []limit.Decision) (allowed bool, err error) {
	return s.decidePolicies(nil, asks, req, now, out)
}

// DecideAll is like Store.DecideAll, for buckets in the reserved slots.
func (h *Held) DecideAll(asks []Ask, req limit.Request, now int64, out []limit.Decision) (allowed bool, err error) {
	return h.store.decidePolicies(h, asks, req, now, out)
}

func (s *Store) decidePolicies(holder *Held, asks []Ask, req limit.Request, now int64, out []limit.Decision) (allowed bool, err error) {
	switch {
	case len(asks) == 0:
		return true, nil
	case len(asks) == 1 && asks[0].Penalty == 0:
		var q decideArgs
		s.setPolicyArgs(&q, &asks[0], holder, &req, now)
		if s.view().MayDetour(q.key, now) && !req.Overdraw {
			err = s.decideAlone(&q, &out[0])
		} else {
			err = s.decide(&q, &out[0])
		}
		if err != nil {
			out[0] = limit.Decision{}
		}
		allowed = out[0].Allowed > 0
	default:
		allowed, err = s.decideMulti(holder, TakeID{}, asks, req, now, out)
	}
	s.countError(err)
	return allowed && err == nil, err
}

// setPolicyArgs fills q for a decision on a policy's bucket.
func (s *Store) setPolicyArgs(q *decideArgs, ask *Ask, holder *Held, req *limit.Request, now int64) {
	// This is locatePolicy without its test for a closed window, which no request names.
	q.address = address{slot: &s.slots[ask.Slot%Slots], hash: ^s.hash(ask.Key), key: ask.Key, namespace: policyFlag}
	q.spec, q.strict = ask.Spec, ask.Strict
	q.req, q.now, q.holder = *req, now, holder
	if ask.HasCost {
		q.req.Cost = ask.Cost
	}
}

// PeekCopy is a peek at this node's copy of a policy's bucket, or else of an RL.ALLOW key, whoever owns it.
// It starts no penalty, and waits for no transaction.
func (s *Store) PeekCopy(ask *Ask, ofPolicy bool, req limit.Request, now int64) limit.Decision {
	req.Peek = true
	t := multiDecide{parts: []part{{penalty: ask.Penalty}}}
	q := &t.parts[0].decideArgs
	if s.setPolicyArgs(q, ask, nil, &req, now); !ofPolicy {
		q.address = s.locate(ask.Key)
	}
	q.slot.mu.Lock()
	defer q.slot.mu.Unlock()
	var out [1]limit.Decision
	_, _, _ = s.peekAll(&t, &s.noPolicies, out[:]) // only a charge can fail
	return out[0]
}

// RefundPolicy is like Refund, for a policy bucket.
func (s *Store) RefundPolicy(slot uint16, key []byte, n, now int64) (refunded, remaining int64, found bool, err error) {
	return s.refund(nil, s.locatePolicy(slot, key), n, now)
}

// ResetPolicy is like Reset, for a policy bucket. It also ends the bucket's penalty.
func (s *Store) ResetPolicy(ask Ask, now int64) bool { return s.resetPolicy(nil, &ask, now) }

// resetPolicy fills the bucket before it ends the penalty, because a request in between would
// otherwise start the next penalty.
func (s *Store) resetPolicy(holder *Held, ask *Ask, now int64) bool {
	var q decideArgs
	s.setPolicyArgs(&q, ask, holder, &limit.Request{}, now)
	s.markReset(&q.address)
	used := s.fillPolicy(&q)
	return s.endPenalty(holder, &q.address, ask.Penalty, now) || used
}

// fillPolicy makes a policy bucket full, normally by deleting it. After a recent data loss, a
// missing strict bucket counts as emptied, so fillPolicy stores a full bucket instead.
func (s *Store) fillPolicy(q *decideArgs) bool {
	holder, now := q.holder, q.now
	lock := func() { q.slot.lockFor(holder) }
	lock()
	s.followUndo(&q.address, now)
	missing := q.initialBucket()
	spent := limit.FullIn(q.spec, &missing, now) > 0
	used := spent
	if e := q.slot.find(&q.address); e != nil {
		used = s.fullIn(q.slot, e, now) > 0
	}
	if spent {
		s.keepPrevious(&q.address, now)
		s.keepReset(&q.address, now)
	}
	q.slot.mu.Unlock()
	switch {
	case !spent:
		return s.reset(holder, q.address, now)
	case !used:
		return false
	}
	_, ok := s.install(q.address, &Record{Key: q.key, Policy: true, Strict: true, Spec: q.spec}, now, s.collect, lock)
	return ok
}

// InspectPolicy is like Inspect, for a policy bucket.
func (s *Store) InspectPolicy(slot uint16, key []byte, now int64) (Info, bool) {
	return s.inspect(nil, s.locatePolicy(slot, key), now)
}

// RefundPolicy is like Store.RefundPolicy, for a bucket in the reserved slots.
func (h *Held) RefundPolicy(slot uint16, key []byte, n, now int64) (refunded, remaining int64, found bool, err error) {
	return h.store.refund(h, h.store.locatePolicy(slot, key), n, now)
}

// ResetPolicy is like Store.ResetPolicy, for a bucket in the reserved slots.
func (h *Held) ResetPolicy(ask Ask, now int64) bool { return h.store.resetPolicy(h, &ask, now) }

// InspectPolicy is like Store.InspectPolicy, for a bucket in the reserved slots.
func (h *Held) InspectPolicy(slot uint16, key []byte, now int64) (Info, bool) {
	return h.store.inspect(h, h.store.locatePolicy(slot, key), now)
}

// Lose records that the slot may have lost data at the given time, in Unix nanoseconds. All its
// strict buckets, including those not stored, count as empty at that time and refill from then on.
// A time that is not after the recorded one is ignored, except that 0 clears the record.
func (s *Store) Lose(slot uint16, at int64) {
	sl := &s.slots[slot%Slots]
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if at != 0 && at <= sl.lossAt {
		return
	}
	s.retireStrict(sl, at)
	sl.lossAt = at
	sl.sweepSoon()
	sl.takes = nil // drop the recorded charges, so that GiveBack cannot refill the emptied buckets
	s.markSlotDirty(sl, s.collect)
	if at == 0 {
		return
	}
	for last := s.lastLoss.Load(); at > last && !s.lastLoss.CompareAndSwap(last, at); {
		last = s.lastLoss.Load()
	}
	grown := int64(0)
	sl.ascend(func(_ uint64, e *entry) bool {
		if e.strict() {
			before := sl.bytes(e)
			b := sl.bucket(e)
			limit.Exhaust(*s.specs.at(e.bits), &b, at)
			sl.putCharged(e, &b, max(at, e.charged(at)), 0)
			e.bits &^= installedFlag // the loss counts as a charge
			s.markDirty(sl, e, s.collect)
			grown += sl.bytes(e) - before
		}
		return true
	})
	s.memory.adjust(grown)
}

// LastLoss returns the latest time that Lose has recorded for any slot, or 0.
func (s *Store) LastLoss() int64 { return s.lastLoss.Load() }

// LossAt returns the time of the slot's last possible data loss in Unix nanoseconds, or 0 if none.
func (s *Store) LossAt(slot uint16) int64 {
	sl := &s.slots[slot%Slots]
	sl.mu.Lock()
	defer sl.mu.Unlock()
	return sl.lossAt
}
