package account

import (
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/internal/base/invariant"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// This file combines an account with units that were counted elsewhere.

// Pay is Add for the units that a fallback has allowed. The requests in flight of c stand for those with ONCE. Each
// counts only if the account does not know its ID, and has ended afterwards. Pay returns those that count.
func (a *Account) Pay(c *Count) (fresh []limit.IDEntry[limit.Charge]) {
	t, requests := &a.Own().Tally, c.Bucket.Reservations.InFlight()
	c.Bucket.Reservations = nil
	for _, r := range requests {
		if a.knows(r.ID) {
			c.Deduct(r.Value.Units, a.Now)
		} else {
			fresh = append(fresh, r)
		}
	}
	a.Add(c)
	if len(requests) == 0 {
		return nil
	}
	a.retire(t)
	own := a.plus(a.copyOf(t, c), 0)
	for _, r := range fresh {
		limit.Decide(own.Spec, own.Spec, &own.Bucket, a.Now, limit.Request{ID: r.ID, End: true})
	}
	a.put(t, own) // even without a fresh one, so that no give-back undoes a charge that a repeated request relies on
	return fresh
}

// knows reports whether the account's bucket, or a count that is kept for it, has a request's ID.
func (a *Account) knows(id uint64) bool {
	return slices.ContainsFunc(a.withKept(a.Own()), func(t *Tally) bool {
		c := t.Current
		return c != nil && limit.StateOf(c.Spec, c.Spec, &c.Bucket, a.Now, id) != limit.IDUnknown
	})
}

// Deduct takes units that the account has already out of c, a count from elsewhere, even if its window has ended.
func (c *Count) Deduct(units, now int64) {
	if c.Spec.Algorithm == limit.FixedWindow {
		c.Bucket.B = max(c.Bucket.B-units, 0)
	} else {
		limit.Count(c.Spec, &c.Bucket, now, -units)
	}
}

// Add charges the account's bucket with the units of c. Only a fixed window is charged beyond its limit.
// The units of a quota's ended window go to its previous window.
func (a *Account) Add(c *Count) {
	b := a.Own()
	otherSchedule := c.keepsPrevious() && limit.Reschedules(c.Spec, b.Schedule.Spec)
	hadIt := slices.ContainsFunc(b.detours, func(d policy.Detour) bool { return c.follows(d.Spec) })
	if otherSchedule && !hadIt { // this node has yet to learn of it, so the units are newer than every change that it knows
		c = c.reopened(b.Schedule.Spec, a.Now)
	}
	a.addTo(b, a.withTerms(c), true)
}

// addTo is add for a bucket and its kept counts.
func (a *Account) addTo(b *Bucket, c *Count, afterGap bool) {
	reopen := func(c *Count, spec limit.Spec, _ int64) *Count { return c.reopened(spec, a.Now) }
	a.spread(b, a.detoursFor(b, c.Spec), c, reopen, func(t *Tally, c *Count) { a.add(t, c, afterGap) })
}

// spread gives c to the kept counts of detours and then to b, each in its own windows. If c has left those, by a later change
// or by a mistake, then bringBack decides which of its units belong in the windows of spec, which apply from the time since.
func (a *Account) spread(
	b *Bucket, detours []policy.Detour, c *Count, bringBack func(c *Count, spec limit.Spec, since int64) *Count, give func(*Tally, *Count),
) {
	mistaken := a.isMistaken(b, c)
	for _, d := range detours {
		kept := a.counting(&d)
		leftByMistake := mistaken && !c.follows(d.Spec)
		switch {
		case kept == nil:
		case leftByMistake || a.hasFollowed(c, &d):
			give(kept, bringBack(c, d.Spec, a.History.SinceBefore(d, a.Now)))
		default:
			give(kept, a.inFormerWindows(c, &d))
		}
	}
	if mistaken {
		c = bringBack(c, b.Schedule.Spec, b.Schedule.Since)
	}
	give(&b.Tally, c)
}

// add charges t, or its previous window, with the units of c. Unless they are from after the slot's last gap, a
// returning copy may have them too, so they stay a part of what it is compared with.
func (f *Facts) add(t *Tally, c *Count, afterGap bool) {
	f.combine(t, c, func(own, other *Count) bool {
		if afterGap {
			f.AddBases(own)
		}
		own.add(other, limit.MaxUnits, f.Now)
		return !other.isIdle(f.Now)
	})
}

// Merge adds what the account lacks of c, its bucket or closed window in a copy with the given slot version. Copies may
// come in any order and any number of times: no unit is added twice.
func (a *Account) Merge(c *Count, version uint64) { a.mergeBucket(a.withMissedPlans(c), version, 0) }

// mergeBucket merges c into the account's bucket, and into its kept counts for the changes after the one with the ID from.
// A copy that has followed a change has a kept count of its own.
func (a *Account) mergeBucket(c *Count, version, from uint64) {
	detours := a.detoursFor(a.Own(), c.Spec)
	a.CountInKept(detours, 0)
	detours = slices.DeleteFunc(detours, func(d policy.Detour) bool { return d.Moves() || d.Edit <= from })
	a.spread(a.Own(), detours, c, a.ifIdle, func(t *Tally, c *Count) { a.merge(t, c, version) })
}

// MergeKept is Merge for a copy of a kept count or of its closed window. After an undo, it belongs in the bucket.
func (a *Account) MergeKept(k *Kept, c *Count, version uint64) {
	detours := a.detoursFor(a.Own(), c.Spec)
	undone := slices.IndexFunc(detours, func(d policy.Detour) bool { return d.UndoneBy != 0 && a.kept(&d) == k })
	switch {
	case undone < 0:
		a.CountInKept(detours, 0)
		a.merge(&k.Tally, c, version)
	case !detours[undone].Moves(): // or else nothing tells which of its units have moved back
		a.mergeBucket(c, version, detours[undone].UndoneBy)
	}
}

// MergeKeptReset takes Kept.Reset from a copy, unless an undo or a restore has followed it since.
func (a *Account) MergeKeptReset(k *Kept, reset *Count, version uint64) {
	for _, d := range a.Own().detours {
		followed := d.UndoneBy != 0 || a.resetSince(a.bucket(d.From), reset) > version
		if a.kept(&d) == k && !followed {
			k.Reset = a.joinResets(cmp.Or(k.Reset, reset), reset)
		}
	}
}

// MergePenalty takes the penalty of a copy if it ends later than the account's, and no reset has ended it.
func (a *Account) MergePenalty(c *Count, version uint64) {
	b := a.Own()
	if a.resetSince(b, c) <= version && c.compareLeft(cmp.Or(b.Penalty, &Count{Spec: c.Spec}), a.Now) < 0 {
		b.Penalty = a.arrived(c, Penalty)
	}
}

func (a *Account) merge(t *Tally, c *Count, version uint64) {
	a.combine(t, c, func(own, other *Count) bool {
		reset := a.resetSince(a.Own(), other)
		if invariant.Checked && other.merges() {
			a.assertMergesOnce(own, other, version, reset)
		}
		added := other.merges() && own.merge(other, a.Gaps.Versions, version, reset, a.Now)
		paused := reset <= version && own.joinPause(other, a.Now)
		return added || paused
	})
}

// merges reports whether a copy can add to the bucket. A strict one was emptied at the takeover, which
// covers all that it had used. For a concurrency limit, see limit.Add.
func (c *Count) merges() bool { return !c.Strict && c.Spec.Algorithm != limit.Concurrency }

// merge gives c, for each period between two gaps, the higher of its own units and those of other. It skips
// the periods that began after other's slot version, and those that ended by the slot version reset.
func (c *Count) merge(other *Count, versions []uint64, version, reset uint64, now int64) (changed bool) {
	own, theirs := c.stages(versions), other.stages(versions)
	wasUnused := !c.Strict && c.Redundant(0, now)
	bases := 0 // later stages are the bucket itself, and need not be stored
	for i, end := range versions {
		if c.baseAt(end) >= 0 {
			bases = i + 1
		}
		lacking := theirs.gained(i, now) - own.gained(i, now)
		afterCopy := i > 0 && versions[i-1] > version
		if lacking <= 0 || end <= reset || afterCopy {
			continue
		}
		for k := i; k < len(own); k++ {
			stage := (&Count{Spec: own[k].Spec, Bucket: own[k].Bucket}).clone(now)
			stage.add(&Count{Spec: theirs[i].Spec, Bucket: theirs[i].Bucket}, lacking, now)
			own[k].Bucket = stage.Bucket
		}
		bases, changed = max(bases, i), true
	}
	ids := c.Bucket.Reservations
	if wasUnused && reset == 0 { // all units are other's, so its requests can still be settled
		ids = other.clone(now).Bucket.Reservations
	}
	c.Bases, c.Bucket = frozen(own[:bases], now), own[len(versions)].Bucket
	c.Bucket.Reservations = ids
	return changed
}
