package state

import (
	"bytes"

	"github.com/rlserver/rlserver/limit"
)

// ScanPolicies examines about 128 entries of a slot from position pos, which is 0 at first. It visits
// the policy buckets whose keys begin with prefix and that are not full, with the spec of their last
// charge. It returns the next position, whether entries remain, and how many it has examined.
//
// A bucket that exists throughout is visited exactly once. A position has no meaning in another Store.
// key is valid only during visit, which may call the Store.
func (s *Store) ScanPolicies(
	slot uint16, pos uint64, prefix []byte, now int64, visit func(key []byte, spec limit.Spec),
) (next uint64, more bool, examined int) {
	sl := &s.slots[slot%Slots]
	return s.scanPolicies(sl, pos, now, visit, func(e *entry) ([]byte, bool) {
		return e.key(), bytes.HasPrefix(e.key(), prefix) && s.fullIn(sl, e, now) > 0
	})
}

// scanPolicies visits the policy buckets that match selects, under the keys that it returns.
func (s *Store) scanPolicies(
	sl *slot, pos uint64, now int64, visit func([]byte, limit.Spec), match func(*entry) (key []byte, ok bool),
) (next uint64, more bool, examined int) {
	if pos == 0 {
		s.bringBackSlot(sl, now)
	}
	b := s.getBatch()
	defer s.putBatch(b)
	sl.mu.Lock()
	b.reset(sl)
	if !sl.replica && sl.policies > 0 {
		next, more = sl.walk(pos, walkBatch, func(_ uint64, e *entry) {
			examined++
			if !e.policy() {
				return
			}
			if key, ok := match(e); ok {
				b.records = append(b.records, Record{Key: b.copyKey(key), Spec: *s.specs.at(e.bits)})
			}
		})
	}
	sl.mu.Unlock()
	for i := range b.records {
		visit(b.records[i].Key, b.records[i].Spec)
	}
	return next, more, examined
}
