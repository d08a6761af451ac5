package state

import (
	"bytes"
	"slices"

	"github.com/rlserver/rlserver/internal/account"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/policy"
)

// A bill follows a new plan or a grant even if no request does. So the store watches the policies, and stores each change in
// the accounts that it concerns.

// maxPastChanges bounds the memory that earlier policies hold. Each changed record keeps a few pages from being freed.
const maxPastChanges = 1000

// FollowPlans calls Account.FollowPlan for the quotas whose plan has changed since its last call, and for those that have
// arrived from the disk or from another node. Calls must not run concurrently, and must wait until the policies of KeepCounts
// are up to date and the files are loaded. serves is as for TidyKept.
func (s *Store) FollowPlans(clock func() int64, serves func(slot uint16) bool) {
	view, now := s.view(), clock()
	if s.plans.Load() == nil {
		s.plans.Store(&[]account.Followed{{Plans: answers{view}, At: now}})
		// Requests and changes may have come before this first call, which has no earlier policies to compare.
		s.usedSlots.each(func(slot uint16) {
			if serves(slot) {
				s.arrived.add(slot)
			}
		})
	}
	plans := *s.plans.Load()
	var slice yield.Slice
	if before := viewOf(plans[len(plans)-1].Plans); before != view {
		changes := view.PlanChangesSince(before)
		var homes slotSet
		for _, home := range changes.Homes {
			homes.add(label.Slot(home))
		}
		for slot := range uint16(Slots) {
			if changes.Everywhere || homes.has(slot) {
				s.followPlansIn(&s.slots[slot], serves(slot), changes.Has, clock, &slice)
			}
		}
		plans = append(slices.Clip(plans), account.Followed{Plans: answers{view}, At: now, Changes: changes})
	}
	if len(plans) > 1 {
		s.plans.Store(new(s.stillNeeded(plans)))
	}
	s.arrived.each(func(slot uint16) {
		s.arrived.remove(slot)
		s.followPlansIn(&s.slots[slot], serves(slot), func([]byte) bool { return true }, clock, &slice)
	})
}

// stillNeeded returns the last of plans, and the earlier ones that a returning copy may have missed.
func (s *Store) stillNeeded(plans []account.Followed) []account.Followed {
	first := len(plans) - 1
	for changes := 0; first > 0 && s.gapSlots.Load() > 0; first-- {
		if changes += 1 + len(plans[first].Changes.Homes); changes > maxPastChanges {
			break
		}
	}
	needed := slices.Clone(plans[first:])
	needed[0].Changes = nil
	return needed
}

// followPlansIn calls Account.FollowPlan for the quotas of a slot whose keys are wanted.
func (s *Store) followPlansIn(sl *slot, served bool, wanted func(bucket []byte) bool, clock func() int64, slice *yield.Slice) {
	var keys [][]byte
	sl.walkAll(slice.Check, func(_ uint64, e *entry) {
		if !policy.KeepsPrevious(*s.specs.at(e.bits)) && !e.kind().isClosed() {
			return
		}
		if key := e.kind().bucketKey(e.key()); key != nil && wanted(key) {
			keys = append(keys, bytes.Clone(key))
		}
	})
	for _, key := range slices.CompactFunc(keys, bytes.Equal) { // a closed window is next to its bucket
		at := s.locatePolicy(sl.number, key)
		sl.mu.Lock()
		now := clock()
		if served {
			s.followUndo(&at, 0, now)
		}
		s.edit(&at, now, (*loaded).FollowPlan)
		sl.mu.Unlock()
		slice.Check()
	}
}

// keepsTerms reports whether e, which has terms and c's spec, has the same terms after c.
func (s *Store) keepsTerms(c *change, e *entry) bool {
	return c.bucket.A == e.a && s.specs.record(e.bits).terms.Value().Fit(&c.spec, c.bucket.B)
}

// specAfter returns the spec and the terms of e's bucket after c, unless that has closed its window.
func (s *Store) specAfter(c *change, e *entry) specKey {
	var terms account.Terms
	switch sameWindow := c.bucket.A == e.a; {
	case c.kind.ofKey() || !policy.KeepsPrevious(c.spec) || c.adjusts && !sameWindow:
		return specKey{spec: c.spec}
	case c.adjusts:
		terms = s.specs.terms(e.bits).Within(c.bucket.B)
	default:
		f, old := s.facts(c.slot, c.kind, c.key, c.now), s.countOf(c.slot, e, c.now)
		terms = f.Charged(c.key, &old, &account.Count{Role: old.Role, Spec: c.spec, Bucket: c.bucket})
	}
	return specKey{c.spec, internTerms(&terms)}
}
