package state

import (
	"errors"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// decideArgs holds the arguments of a decision on one bucket.
type decideArgs struct {
	change
	req     limit.Request
	holder  *Held // the caller's reservation of the slot; nil outside a transaction
	foreign bool  // Ask.Foreign
}

// Decide decides req for key under spec, and charges the bucket if the request is allowed. A
// denial, a peek or a cost of 0 without an ID neither changes nor creates a bucket.
//
// key is not retained. The errors are ErrNoRoom, limit.ErrTooManyIDs, and a *limit.ArgError for an END whose limit gets no bucket.
func (by *caller) Decide(key []byte, spec limit.Spec, req limit.Request, now int64) (d limit.Decision, err error) {
	s, holder := by.store, by.holder
	h := s.hash(key)
	var q decideArgs // filled field by field, because a composite literal would cost an extra copy
	q.slot, q.hash, q.key, q.spec, q.req, q.now, q.holder = &s.slots[Slot(key)], h, key, spec, req, now, holder
	if err := s.decide(&q, &d); err != nil {
		s.countError(err)
		return limit.Decision{}, err
	}
	if req.Charges() && !req.End {
		s.Top.Count(h, key, d.Allowed == 0, now)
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
		if e := sl.find(&q.address); e != nil {
			stored := s.specs.at(e.bits)
			if *stored == q.spec && e.bits&siblingFlag == 0 {
				stored = &q.spec // so that further comparisons are of pointers
			} else if q.kind == keyKind || q.changesQuota(stored) {
				break
			}
			grown, err := s.charge(e, stored, q, d)
			sl.mu.Unlock()
			if s.memory.adjust(grown - reserved); grown > 0 {
				s.Evictor.evictExcess(q.now, s.Evictor.requesterOf(&q.address, &q.spec))
			}
			return err
		}
		if q.crowded && q.kind == keyKind {
			break
		}
		if q.foreign {
			s.useOwnWindows(q, nil, s.view())
		}
		need := s.decideNew(q, d, reserved)
		sl.mu.Unlock()
		if need == 0 {
			return nil
		}
		// Eviction runs without the slot's lock, so the next iteration looks the key up again.
		req := s.Evictor.requesterOf(&q.address, &q.spec)
		if req.cost = costAfter(&q.spec, d); !s.Evictor.reserveOrEvict(need, reserved, q.now, req) {
			*d, err = outOfMemory(q)
			return err
		}
		reserved = max(reserved, need)
	}
	sl.mu.Unlock()
	s.memory.adjust(-reserved)
	return s.decideAlone(q, d) // see findOfKey and useOwnWindows
}

// changesQuota reports whether q would give other windows to a quota with the spec stored.
func (q *decideArgs) changesQuota(stored *limit.Spec) bool {
	return !q.req.Overdraw && policy.IsQuota(*stored) && !limit.SameWindows(*stored, q.spec)
}

func (s *Store) countError(err error) {
	if errors.Is(err, ErrNoRoom) {
		s.noRoom.Add(1)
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

// decideNew decides for a key without an entry, and creates the entry if units are charged. If it
// cannot reserve enough memory, it changes nothing and returns the bytes needed. Otherwise it uses
// or releases the bytes that the caller reserved, and returns 0.
func (s *Store) decideNew(q *decideArgs, d *limit.Decision, reserved int64) (need int64) {
	grown := s.apply(&q.change, nil, func() bool {
		if !d.Make(&q.spec, &q.spec, &q.bucket, q.now, q.now, &q.req) {
			return false
		}
		q.decided(d)
		need = newBytes(len(q.key), &q.bucket) + specBytes
		if !s.specs.nearlyFull() && (need <= reserved || s.memory.reserve(need-reserved)) {
			reserved, need = max(reserved, need), 0
		}
		return need == 0
	})
	if q.bucket = (limit.Bucket{}); need == 0 {
		s.memory.adjust(grown - reserved)
	}
	return need
}

// charge decides on e's bucket, which has the spec stored, and updates e if units are taken. grown is the change in
// memory use, in bytes, which the caller must add to the memory account.
func (s *Store) charge(e *entry, stored *limit.Spec, q *decideArgs, d *limit.Decision) (grown int64, err error) {
	if q.req.Peek || (q.spec.Algorithm == limit.SlidingLog || s.specs.nearlyFull()) && s.lacksRoom(e, q) {
		if *d = s.peek(e, q, q.req); q.req.Charges() && (d.Allowed > 0 || q.req.Overdraw) {
			return 0, ErrNoRoom
		}
		return 0, nil
	}
	since := s.Schedules.since(q.slot, e, stored, &q.spec, q.now)
	return s.apply(&q.change, e, func() (taken bool) {
		taken = d.Make(stored, &q.spec, &q.bucket, since, q.now, &q.req)
		q.decided(d)
		return taken
	}), nil
}

// peek decides req on q's bucket without charging it. e is its entry, or nil.
func (s *Store) peek(e *entry, q *decideArgs, req limit.Request) (d limit.Decision) {
	req.Peek = true
	if e == nil {
		d.Make(&q.spec, &q.spec, new(q.initialBucket()), q.now, q.now, &req)
		return d
	}
	var b limit.Bucket
	q.slot.load(e, &b)
	stored := s.specs.at(e.bits)
	d.Make(stored, &q.spec, &b, s.Schedules.since(q.slot, e, stored, &q.spec, q.now), q.now, &req)
	return d
}

// lacksRoom reports whether a charge must fail whatever is evicted: it needs a spec while their table is full, or
// would make a sliding log alone exceed the memory limit. e is the bucket's entry, or nil.
func (s *Store) lacksRoom(e *entry, q *decideArgs) bool {
	if s.specs.nearlyFull() && (e == nil || *s.specs.at(e.bits) != q.spec) {
		return true
	}
	if e == nil || q.spec.Algorithm != limit.SlidingLog {
		return false
	}
	log := q.slot.bucket(e).Log
	grown := log.BytesAfter(q.spec, q.now) - log.Bytes()
	return log != nil && grown > 0 && q.slot.bytes(e)+grown > s.memory.ceiling.Load()
}

// decideID decides a request with an ID on one bucket. In the usual case, it reserves memory for the
// ID and charges the bucket directly. Otherwise it uses decideParts, which is slower but can also
// create the bucket, change its spec and evict other buckets.
func (s *Store) decideID(q *decideArgs, d *limit.Decision) error {
	q.slot.lockFor(q.holder)
	e := q.slot.find(&q.address)
	if reserved, ok := s.ids.reserve(e, q); ok {
		grown, err := s.charge(e, &q.spec, q, d)
		if !q.req.Peek {
			s.Accounts.settle(&q.address, &q.req, q.now)
		}
		q.slot.mu.Unlock()
		s.memory.adjust(grown - reserved)
		return err
	}
	q.slot.mu.Unlock()
	return s.decideAlone(q, d)
}

// decideAlone is decideParts for one bucket.
func (s *Store) decideAlone(q *decideArgs, d *limit.Decision) error {
	var out [1]limit.Decision
	t := multiDecide{parts: []part{{decideArgs: *q}}, slots: []*slot{q.slot}, holder: q.holder}
	_, err := s.decideParts(&t, out[:])
	*d = out[0]
	return err
}
