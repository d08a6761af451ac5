package state

import (
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// This file stores the gaps of a slot, and the bases of its entries; see state/account/DESIGN.md.

// Base is the part of a bucket that was charged before the slot version Version. It has no request IDs,
// and is immutable.
type Base account.Base

const (
	baseBytes     = 96 // a Base without its log
	baseListBytes = 64 // a bucket's part of slotGaps.bases
)

// slotGaps exists while a slot has gaps, or bases or marks of former ones. The slot's lock guards it.
type slotGaps struct {
	account.Gaps
	bases    map[*entry][]account.Base
	receipts map[receiptKey]Receipt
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
		sl.gaps = &slotGaps{bases: map[*entry][]account.Base{}, receipts: map[receiptKey]Receipt{}}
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
	if versions[len(versions)-1] > g.Latest() {
		g.Since = now
	}
	g.Versions = versions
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
	s.receipts.Add(-int64(len(sl.gaps.receipts)))
	sl.gaps = nil
	s.gapSlots.Add(-1)
	return true
}

func (s *Store) basesOf(sl *slot, e *entry) []account.Base {
	if g := s.gapsOf(sl); g != nil {
		return g.bases[e]
	}
	return nil
}

// setBases replaces the bases of e, and accounts for their memory.
func (s *Store) setBases(sl *slot, e *entry, bases []account.Base) {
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

func bytesOfBases[B Base | account.Base](bases []B) int64 {
	if len(bases) == 0 {
		return 0
	}
	n := int64(baseListBytes)
	for _, b := range bases {
		n += baseBytes + Base(b).Bucket.Log.Bytes()
	}
	return n
}

// convertBases converts between the public type and that of package account.
func convertBases[To, From Base | account.Base](bases []From) (converted []To) {
	for _, b := range bases {
		converted = append(converted, To(b))
	}
	return converted
}

// keepBase gives e the bases that it lacks. b is its bucket before a change.
func (s *Store) keepBase(sl *slot, e *entry, b *limit.Bucket, now int64) {
	outline := account.Count{Spec: *s.specs.at(e.bits), Strict: e.strict(), Bases: s.basesOf(sl, e)}
	if !outline.LacksBases(sl.gaps.Gaps, now) {
		return
	}
	f, c := s.facts(sl, e.kind(), e.key(), now), s.countOf(sl, e, now)
	if c.Bucket = *b; f.AddBases(&c) {
		s.setBases(sl, e, c.Bases)
	}
}
