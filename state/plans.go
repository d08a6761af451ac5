package state

import (
	"bytes"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state/account"
)

// A bill follows a new plan or a grant even if no request does. So the store watches the policies, and stores each change in
// the accounts that it concerns.

// maxPastChanges bounds the memory that earlier policies hold. Each changed record keeps a few pages from being freed.
const maxPastChanges = 1000

// NotePlans must follow each change of the policies of KeepCounts. A window may end between two changes that FollowPlans
// sees at once, so the store keeps the last policies of each second until then.
func (s *Store) NotePlans(now int64) {
	s.noting.Lock()
	defer s.noting.Unlock()
	if s.noted.Load() == nil { // FollowPlans has not run yet
		return
	}
	view, noted := s.view(), slices.Clone(*s.noted.Load())
	last := viewOf(noted[len(noted)-1].Plans)
	if last == view {
		return
	}
	if last.PlansChangedAt()/int64(time.Second) == view.PlansChangedAt()/int64(time.Second) {
		noted = noted[:len(noted)-1]
	}
	s.noted.Store(new(append(noted, account.Followed{Plans: answers{view}, At: now})))
}

// FollowPlans calls Account.FollowPlan for the quotas whose plan has changed since its last call, and for those that have
// arrived from the disk or from another node. Calls must not run concurrently, and must wait until the policies of KeepCounts
// are up to date and the files are loaded. serves is as for TidyKept.
func (s *Store) FollowPlans(clock func() int64, serves func(slot uint16) bool) {
	if s.plans.Load() == nil {
		first := &[]account.Followed{{Plans: answers{s.view()}, At: clock()}}
		s.noted.Store(first)
		s.plans.Store(first)
		// Requests and changes may have come before this first call, which has no earlier policies to compare.
		s.usedSlots.each(func(slot uint16) {
			if serves(slot) {
				s.arrived.add(slot)
			}
		})
	}
	s.NotePlans(clock())
	plans, noted := *s.plans.Load(), *s.noted.Load()
	var slice yield.Slice
	if fresh := sinceFollowed(noted, plans[len(plans)-1].Plans); len(fresh) > 0 {
		changes := fresh[0].Changes
		var homes slotSet
		for _, home := range changes.Homes {
			homes.add(label.Slot(home))
		}
		for slot := range uint16(Slots) {
			if changes.Everywhere || homes.has(slot) {
				s.followPlansIn(&s.slots[slot], serves(slot), changes.Has, clock, &slice)
			}
		}
		plans = slices.Concat(plans, fresh)
	}
	if len(plans) > 1 {
		s.plans.Store(new(s.stillNeeded(plans)))
		s.noting.Lock()
		s.noted.Store(new(slices.Clone((*s.noted.Load())[len(noted)-1:])))
		s.noting.Unlock()
	}
	s.arrived.each(func(slot uint16) {
		s.arrived.remove(slot)
		s.followPlansIn(&s.slots[slot], serves(slot), func([]byte) bool { return true }, clock, &slice)
	})
}

// sinceFollowed returns the noted plans other than the followed ones. Each has the changes of them all.
func sinceFollowed(noted []account.Followed, followed account.Plans) (fresh []account.Followed) {
	views := []*policy.View{viewOf(followed)}
	for _, p := range noted {
		if p.Plans != followed {
			fresh, views = append(fresh, p), append(views, viewOf(p.Plans))
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	changes := views[len(fresh)].PlanChangesSince(views[:len(fresh)]...)
	for i := range fresh {
		fresh[i].Changes = changes
	}
	return fresh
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

// keepsTerms reports whether e, which has c's spec, has the same terms after c.
func (s *Store) keepsTerms(c *change, e *entry) bool {
	if e.bits&termsFlag == 0 {
		return c.by == nil
	}
	return c.bucket.A == e.a && s.specs.record(e.bits).plainTerms.Fit(c.by, &c.spec, c.bucket.B)
}

// specAfter returns the spec and the terms of a bucket after c. e is its entry, or nil if it is new or c has closed its window.
func (s *Store) specAfter(c *change, e *entry) specKey {
	var terms account.Terms
	switch {
	case c.kind.ofKey() || !policy.KeepsPrevious(c.spec):
	case !c.adjusts:
		var old *account.Count
		if e != nil {
			old = new(s.countOf(c.slot, e, c.now))
		}
		f := s.facts(c.slot, c.kind, c.key, c.now)
		terms = f.Charged(c.key, c.by, old, &account.Count{Role: c.kind.role(c.key), Spec: c.spec, Bucket: c.bucket})
	case e != nil && c.bucket.A == e.a:
		terms = s.specs.terms(e.bits).Within(c.bucket.B)
	}
	return specKey{c.spec, internTerms(&terms)}
}
