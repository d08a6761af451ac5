package state

import (
	"errors"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// decideArgs holds the arguments of a decision on one bucket.
type decideArgs struct {
	address
	spec   limit.Spec
	req    limit.Request
	now    int64
	holder *Held // the caller's reservation of the slot; nil outside a transaction
	strict bool
}

// flags returns the policy and strict flags that the bucket's entry must have.
func (q *decideArgs) flags() uint32 {
	if q.strict {
		return q.namespace | strictFlag
	}
	return q.namespace
}

// Decide decides req for key under spec, and charges the bucket if the request is allowed. A
// denial, a peek or a cost of 0 without an ID neither changes nor creates a bucket.
//
// key is not retained. The errors are ErrNoRoom and limit.ErrTooManyIDs.
func (s *Store) Decide(key []byte, spec limit.Spec, req limit.Request, now int64) (limit.Decision, error) {
	return s.decideKey(nil, key, spec, req, now)
}

func (s *Store) decideKey(holder *Held, key []byte, spec limit.Spec, req limit.Request, now int64) (d limit.Decision, err error) {
	h := s.hash(key)
	var q decideArgs // filled field by field, because a composite literal would cost an extra copy
	q.slot, q.hash, q.key, q.spec, q.req, q.now, q.holder = &s.slots[Slot(key)], h, key, spec, req, now, holder
	if err := s.decide(&q, &d); err != nil {
		s.countError(err)
		return limit.Decision{}, err
	}
	if req.Charges() && !req.End {
		s.top.Count(h, key, d.Allowed == 0, now)
	}
	return d, nil
}

// decide decides on one bucket, evicting others if it needs memory. The decision is written to d,
// because returning it through several calls costs as much as calculating it.
func (s *Store) decide(q *decideArgs, d *limit.Decision) (err error) {
	if q.req.ID != 0 {
		return s.decideID(q, d)
	}
	sl := q.slot
	reserved := int64(0) // bytes reserved for a new bucket
	for {
		sl.lockFor(q.holder)
		e := sl.find(&q.address)
		if e != nil {
			var grown int64
			if stored := s.specs.at(e.bits); *stored == q.spec {
				grown, err = s.charge(e, stored, q, d)
			} else if q.namespace != 0 && !q.req.Overdraw && policy.IsQuota(*stored) && !limit.SameWindows(*stored, q.spec) {
				sl.mu.Unlock()
				s.memory.adjust(-reserved)
				return s.decideAlone(q, d) // see useOwnWindows
			} else {
				grown, err = s.decideNewSpec(e, *stored, q, d)
			}
			sl.mu.Unlock()
			s.memory.adjust(-reserved)
			s.grow(grown, q.now, requester{slot: sl, hash: q.hash})
			return err
		}
		var need int64
		*d, need, err = s.decideNew(q, reserved)
		sl.mu.Unlock()
		if err != nil || need <= reserved {
			return err
		}
		// Eviction runs without the slot's lock, so the next iteration looks the key up again.
		if need > s.memory.ceiling.Load() || !s.reserveOrEvict(need-reserved, q.now, requester{sl, q.hash, costAfter(d)}) {
			s.memory.adjust(-reserved)
			*d, err = outOfMemory(q)
			return err
		}
		reserved = need
	}
}

func (s *Store) countError(err error) {
	if errors.Is(err, ErrNoRoom) {
		s.counters.noRoom.Add(1)
	}
}

// outOfMemory returns the result for a new bucket or request ID that does not fit in memory, normally
// ErrNoRoom. A strict bucket must never allow uncounted requests, so it denies with a wait of 100 ms
// instead. A call that ends its request cannot be denied, so it always gets the error.
func outOfMemory(q *decideArgs) (limit.Decision, error) {
	if !q.strict || q.req.End {
		return limit.Decision{}, ErrNoRoom
	}
	const retryMS = 100
	return limit.Decision{Limit: q.spec.Capacity(), WaitMS: retryMS, ResetMS: retryMS}, nil
}

// initialBucket returns the bucket for a key without an entry. It is full, except that a strict
// bucket (of a policy with ONLOSS empty) counts as emptied at the slot's last data loss.
func (q *decideArgs) initialBucket() limit.Bucket {
	if q.strict && q.slot.lossAt != 0 {
		return limit.Spent(q.spec, q.slot.lossAt)
	}
	return limit.Bucket{}
}

// decideNew decides for a key without an entry, and creates the entry if units are charged. If it
// cannot reserve enough memory, it changes nothing and returns the bytes needed. Otherwise it uses
// or releases the bytes that the caller reserved.
func (s *Store) decideNew(q *decideArgs, reserved int64) (d limit.Decision, need int64, err error) {
	b := q.initialBucket()
	d, taken := limit.Decide(q.spec, q.spec, &b, q.now, q.req)
	if !taken {
		s.memory.adjust(-reserved)
		return d, 0, nil
	}
	size := newBytes(len(q.key), &b)
	need = size + specBytes
	if need > reserved {
		if !s.memory.reserve(need - reserved) {
			return d, need, nil
		}
		reserved = need
	}
	id, added, ok := s.specs.acquire(q.spec)
	if !ok {
		s.memory.adjust(-reserved)
		return limit.Decision{}, 0, ErrNoRoom
	}
	if added {
		size += specBytes
	}
	s.memory.adjust(size - reserved)
	s.keepBase(q.slot, s.insertEntry(q, id, &b, s.collect), nil, q.now)
	return d, 0, nil
}

// insertEntry creates the entry for q's bucket and marks it as changed for the given collectors
// (journal, replica). The entry takes over the caller's reference to the spec id.
func (s *Store) insertEntry(q *decideArgs, id uint32, b *limit.Bucket, collectors Collector) *entry {
	e := q.slot.insert(&q.address)
	e.bits = id | q.flags()
	q.slot.putCharged(e, b, q.now, limit.FullIn(*s.specs.at(id), b, q.now))
	s.markDirty(q.slot, e, collectors)
	s.keyCounter(q.slot, q.namespace != 0).Add(1)
	if e.isKept() {
		s.kept[q.slot.number].Add(1)
	}
	if q.slot.keys == 1 {
		s.filledLike(q.slot).add(q.slot.number)
	}
	return e
}

// decideNewSpec decides a request whose spec differs from the one stored in e. If it charges the
// bucket, e takes the request's spec. grown is the change in memory use, in bytes.
func (s *Store) decideNewSpec(e *entry, stored limit.Spec, q *decideArgs, d *limit.Decision) (grown int64, err error) {
	// Peek first, so that the new spec enters the spec table only if the bucket is charged. The
	// extra work is small, because a key's spec rarely changes.
	b := q.slot.bucket(e)
	peek := q.req
	peek.Peek = true
	*d, _ = limit.DecideSince(stored, q.spec, &b, s.since(e, &stored, &q.spec, q.now), q.now, peek)
	if d.Allowed == 0 && !q.req.Overdraw || !q.req.Charges() {
		return 0, nil
	}
	id, added, ok := s.specs.acquire(q.spec)
	if !ok {
		return 0, ErrNoRoom
	}
	grown, err = s.charge(e, &stored, q, d)
	if err != nil {
		s.specs.release(id)
		return 0, err
	}
	if added {
		grown += specBytes
	}
	if s.specs.release(e.bits) {
		grown -= specBytes
	}
	e.bits = id | q.flags()
	s.specChanged(q.slot, e)
	return grown, nil
}

// charge decides on e's bucket, which has the spec stored, and updates e if units are taken.
// grown is the change in e's size, in bytes, which the caller must add to the memory account.
func (s *Store) charge(e *entry, stored *limit.Spec, q *decideArgs, d *limit.Decision) (grown int64, err error) {
	var b limit.Bucket
	q.slot.load(e, &b)
	before := stateBytes(&b)
	if b.Log != nil && q.spec.Algorithm == limit.SlidingLog && s.outgrowsMemory(e, b.Log, q) {
		// A charge would grow this log beyond the memory limit, so it must fail. Denials and peeks
		// still work.
		peek := q.req
		peek.Peek = true
		if *d, _ = limit.DecideSince(*stored, q.spec, &b, e.charged(q.now), q.now, peek); d.Allowed == 0 || !q.req.Charges() {
			return 0, nil
		}
		return 0, ErrNoRoom
	}
	if !q.req.Peek {
		s.keepBase(q.slot, e, &b, q.now)
	}
	var taken bool
	*d, taken = limit.DecideSince(*stored, q.spec, &b, s.since(e, stored, &q.spec, q.now), q.now, q.req)
	if !taken {
		return 0, nil
	}
	if q.mayHaveEnded(e, stored) {
		s.putClosed(q.slot, s.endedUnder(q.slot, e, &q.spec, q.now), q.now)
	}
	grown = stateBytes(&b) - before
	q.slot.putCharged(e, &b, q.now, fullInAtLeast(d))
	e.bits = e.bits&^flags | q.flags()
	s.markDirty(q.slot, e, s.collect)
	return grown, nil
}

// outgrowsMemory reports whether another charge would make e alone exceed the store's memory limit.
func (s *Store) outgrowsMemory(e *entry, log *limit.Log, q *decideArgs) bool {
	grown := log.BytesAfter(q.spec, q.now) - log.Bytes()
	return grown > 0 && q.slot.bytes(e)+grown > s.memory.ceiling.Load()
}
