package state

import (
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
)

// While a slot has gaps, copies of it may return from nodes that failed. Such a copy shares some of its
// units with the owner's bucket. To tell which, the bucket keeps a base for each gap; see DESIGN.md.

// Base is the part of a bucket that was charged before the slot version Version. It has no request IDs,
// and is immutable.
type Base struct {
	Version uint64
	Spec    limit.Spec
	Bucket  limit.Bucket
}

const (
	baseBytes     = 96 // a Base without its log
	baseListBytes = 64 // a bucket's share of slotGaps.bases

	// maxBaseLog bounds the entries of a base's sliding log, which travel with every change of the bucket.
	maxBaseLog = 256
)

// slotGaps exists while a slot has gaps, or bases or marks of former ones. The slot's lock guards it.
type slotGaps struct {
	versions []uint64 // the slot versions of the takeovers, ascending
	since    int64    // when this node learned of the last one
	bases    map[*entry][]Base
}

// latest returns the slot version of the last gap, or 0. g may be nil.
func (g *slotGaps) latest() uint64 {
	if g == nil || len(g.versions) == 0 {
		return 0
	}
	return g.versions[len(g.versions)-1]
}

// gapsOf returns sl.gaps. In a healthy cluster, it does not load that part of the slot into the CPU cache.
func (s *Store) gapsOf(sl *slot) *slotGaps {
	if s.gapSlots.Load() == 0 {
		return nil
	}
	return sl.gaps
}

func (s *Store) ensureGaps(sl *slot) *slotGaps {
	if sl.gaps == nil {
		sl.gaps = &slotGaps{bases: map[*entry][]Base{}}
		s.gapSlots.Add(1)
	}
	return sl.gaps
}

// SetGaps sets the slot versions, ascending, of the takeovers from before which Merge may still get
// copies of the slot. Call it before the slot is served. Without any, the slot drops its bases and marks.
func (s *Store) SetGaps(slot uint16, versions []uint64, now int64) {
	sl := &s.slots[slot%Slots]
	if len(versions) == 0 {
		if s.gapSlots.Load() > 0 && s.dropGaps(sl) {
			s.deleteIf(sl, new(yield.Slice), func(e *entry) bool { return kinds[e.kind()].sweep == withGaps })
		}
		return
	}
	sl.mu.Lock()
	defer sl.mu.Unlock()
	g := s.ensureGaps(sl)
	if versions[len(versions)-1] > g.latest() {
		g.since = now
	}
	g.versions = versions
}

func (s *Store) dropGaps(sl *slot) (had bool) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.gaps == nil {
		return false
	}
	for _, bases := range sl.gaps.bases {
		s.memory.adjust(-bytesOfBases(bases))
	}
	sl.gaps = nil
	s.gapSlots.Add(-1)
	return true
}

func (s *Store) basesOf(sl *slot, e *entry) []Base {
	if g := s.gapsOf(sl); g != nil {
		return g.bases[e]
	}
	return nil
}

// setBases replaces the bases of e, and accounts for their memory.
func (s *Store) setBases(sl *slot, e *entry, bases []Base) {
	if len(bases) == 0 && s.gapsOf(sl) == nil {
		return
	}
	g := s.ensureGaps(sl)
	s.memory.adjust(bytesOfBases(bases) - bytesOfBases(g.bases[e]))
	if len(bases) == 0 {
		delete(g.bases, e)
	} else {
		g.bases[e] = bases
	}
}

func bytesOfBases(bases []Base) int64 {
	if len(bases) == 0 {
		return 0
	}
	n := int64(baseListBytes)
	for i := range bases {
		n += baseBytes + bases[i].Bucket.Log.Bytes()
	}
	return n
}

// basesInUse reports whether a base has used units. Its bucket must then stay even if a refund has filled
// it, or a returning copy would charge those units again.
func basesInUse(bases []Base, now int64) bool {
	return slices.ContainsFunc(bases, func(b Base) bool { return limit.FullIn(b.Spec, &b.Bucket, now) > 0 })
}

// keepBase gives e the bases that it lacks. b is its bucket before a change.
func (s *Store) keepBase(sl *slot, e *entry, b *limit.Bucket, now int64) {
	r := s.recordOf(sl, e)
	if r.Bucket = *b; s.addBases(sl.gaps, &r, now) {
		s.setBases(sl, e, r.Bases)
	}
}

// addBases gives r a base for each gap, and reports whether it needed any. While memory is full, a stranger's
// bucket gets none: Merge may then add too little, which is better than evicting another bucket.
func (s *Store) addBases(g *slotGaps, r *Record, now int64) bool {
	if g.latest() == 0 || r.changedSince(g) || !r.merges() {
		return false
	}
	// Units from before the gap are gone after two refills, which a sliding window needs.
	refill := float64(r.Spec.Window) * float64(r.Spec.Burst) / float64(r.Spec.Limit+r.Spec.Overage())
	if float64(now-g.since) > 2*refill || !s.hasRoomFor(r, baseListBytes+baseBytes) {
		return false
	}
	r.Bases = frozen(r.stages(g.versions)[:len(g.versions)], now)
	return true
}

// baseAt returns the index of the base that has r's units from before a slot version, or -1 if r has not
// changed since.
func (r *Record) baseAt(version uint64) int {
	return slices.IndexFunc(r.Bases, func(b Base) bool { return b.Version >= version })
}

// changedSince reports whether r has a base for the last gap, which it gets at its first change after that.
func (r *Record) changedSince(g *slotGaps) bool { return r.baseAt(g.latest()) >= 0 }

// stages are a bucket as it was before each gap, and last as it is now. They may share their logs.
type stages []Base

func (r *Record) stages(versions []uint64) stages {
	all := slices.Repeat(stages{{Spec: r.Spec, Bucket: r.Bucket}}, len(versions)+1)
	for i, version := range versions {
		if at := r.baseAt(version); at >= 0 {
			all[i] = r.Bases[at]
		}
		all[i].Version, all[i].Bucket.Reservations = version, nil
	}
	return all
}

// used returns the units that stage i still uses. There are none before the first stage.
func (all stages) used(i int, now int64) int64 {
	if i < 0 {
		return 0
	}
	return limit.Used(all[i].Spec, &all[i].Bucket, now)
}

// gained returns the units that were charged between stage i and the one before.
func (all stages) gained(i int, now int64) int64 { return all.used(i, now) - all.used(i-1, now) }

// frozen returns stages as bases, with logs of their own.
func frozen(all stages, now int64) []Base {
	bases := slices.Clone(all)
	for i := range bases {
		if b := &bases[i]; b.Bucket.Log != nil {
			b.Bucket.Log = b.Bucket.Log.After(now - b.Spec.Window).Shortened(maxBaseLog)
		}
	}
	return bases
}
