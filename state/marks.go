package state

import (
	"bytes"
	"math"
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// A mark records a reset or a flush in a slot with gaps, so that a returning copy does not undo it. Like a
// penalty, it is stored as a policy bucket. Its count is the slot version of the last gap before the reset.

// The prefixes that turn a key into that of its mark. No policy's key begins with markPrefix, because it is
// an overlong encoding of a name's length. Files contain them.
const (
	markPrefix = "\x80\x80\x00"
	keyMark    = markPrefix + "k"
	policyMark = markPrefix + "p"
	flushMark  = markPrefix + "f" // a whole key; it stands for all RL.ALLOW keys of the slot
)

func (e *entry) isMark() bool  { return e.policy() && bytes.HasPrefix(e.key(), []byte(markPrefix)) }
func (r *Record) isMark() bool { return r.Policy && bytes.HasPrefix(r.Key, []byte(markPrefix)) }

// markKey returns the key of the mark for a bucket, its penalty, its closed window or its kept count.
func markKey(at *address) []byte {
	if at.namespace == 0 {
		return append([]byte(keyMark), at.key...)
	}
	bucket := bytes.TrimPrefix(withoutClosed(at.key), []byte(penaltyPrefix))
	if bytes.HasPrefix(at.key, []byte(keptPrefix)) {
		_, bucket = parseKept(at.key)
	}
	return append([]byte(policyMark), bucket...)
}

// markReset must precede the reset of a bucket. Its slot must not be locked.
func (s *Store) markReset(at *address) {
	if s.gapSlots.Load() > 0 {
		s.mark(at.slot, markKey(at))
	}
}

func (s *Store) mark(sl *slot, key []byte) {
	spec := limit.Spec{Algorithm: limit.FixedWindow, Limit: limit.MaxUnits, Burst: limit.MaxUnits, Window: limit.MaxWindow}
	r := Record{Key: key, Policy: true, Spec: spec}
	sl.mu.Lock()
	if version := sl.gaps.latest(); version != 0 {
		r.Bucket = limit.Bucket{A: sl.gaps.since, B: int64(version)}
	}
	sl.mu.Unlock()
	if r.Bucket.B != 0 {
		s.install(s.locatePolicy(sl.number, key), &r, r.Bucket.A, s.collect, sl.mu.Lock)
	}
}

// marked returns the slot version in the mark with the given key, or 0. sl must be locked.
func (s *Store) marked(sl *slot, key []byte) uint64 {
	if e := sl.find(new(s.locatePolicy(sl.number, key))); e != nil {
		return uint64(sl.bucket(e).B)
	}
	return 0
}

// resetSince returns the last gap after which a bucket was reset or flushed, or 0. Its slot must be locked.
func (s *Store) resetSince(at *address) uint64 {
	version := s.marked(at.slot, markKey(at))
	if at.namespace == 0 {
		version = max(version, s.marked(at.slot, []byte(flushMark)))
	}
	return version
}

// mergeMark repeats a reset that only a returning copy knows of, on the units that came back before it.
func (s *Store) mergeMark(sl *slot, mark *Record, now int64) error {
	version := uint64(mark.Bucket.B)
	sl.mu.Lock()
	known := s.marked(sl, mark.Key) >= version
	sl.mu.Unlock()
	if known {
		return nil
	}
	for _, r := range s.markedBuckets(sl, mark.Key, now) {
		forgot := false
		err := s.update(sl.number, &r, now, func(_ *address, own *Record) bool {
			forgot = sl.gaps != nil && own.forget(sl.gaps.versions, version, now)
			return forgot
		})
		if err != nil {
			return err
		}
		if forgot && r.Policy {
			s.endPenalty(nil, new(s.locatePolicy(sl.number, r.Key)), 0, now)
		}
	}
	if dropped, _ := s.Install(sl.number, []Record{*mark}, now, 0); dropped > 0 {
		return ErrNoRoom
	}
	return nil
}

// markedBuckets returns the keys and specs of the used buckets to which a mark applies.
func (s *Store) markedBuckets(sl *slot, mark []byte, now int64) (all []Record) {
	add := func(key []byte, policy bool) {
		r := Record{Key: bytes.Clone(key), Policy: policy}
		if info, used := s.inspect(nil, s.locateRecord(sl.number, &r), now); used {
			r.Spec = info.Spec
			all = append(all, r)
		}
	}
	if key, ok := bytes.CutPrefix(mark, []byte(policyMark)); ok {
		add(key, true)
		for _, d := range s.view().Detours(key, 0, now) {
			add(s.locateKept(sl, keptUnits, &d).key, true)
		}
	} else if key, ok := bytes.CutPrefix(mark, []byte(keyMark)); ok {
		add(key, false)
	} else {
		s.KeysInSlot(sl.number, math.MaxInt, now, func(key []byte) { add(key, false) })
	}
	return all
}

// forget removes the units that were charged before the slot version reset, and reports whether there were any.
func (r *Record) forget(versions []uint64, reset uint64, now int64) bool {
	all := r.stages(versions)
	before, _ := slices.BinarySearch(versions, reset+1)
	units := all.used(before-1, now)
	if units == 0 || !r.merges() {
		return false
	}
	for i, old := range all {
		keep := all.used(i, now) - units
		all[i].Bucket = limit.Bucket{}
		limit.Add(old.Spec, &all[i].Bucket, old.Spec, &old.Bucket, now, keep)
	}
	r.Bases, r.Bucket = frozen(all[:len(versions)], now), all[len(versions)].Bucket
	return true
}
