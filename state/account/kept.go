package account

import (
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/internal/base/invariant"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Kept goes on counting a quota the old way while it is on a detour. It decides nothing, and Undo brings it back.
type Kept struct {
	Tally
	ID KeptID

	// Reset notes a reset of the bucket to which the quota has moved. It has one unit in the window of that reset,
	// or two if the next window was reset too.
	Reset *Count
}

// CountInKept repeats a charge in the kept counts of a bucket's detours, or a refund if units is negative. It must
// precede the change of the bucket.
func (a *Account) CountInKept(detours []policy.Detour, units int64) {
	for i := range detours {
		kept := a.counting(&detours[i])
		if kept != nil && units != 0 {
			a.count(kept, units)
		}
	}
}

// counting returns the kept count that repeats the changes of d's bucket, or nil. It starts a
// missing one from what the bucket has, so call it before the bucket changes.
func (a *Account) counting(d *policy.Detour) *Tally {
	if !d.Counts {
		return nil
	}
	kept := &a.kept(d).Tally
	if kept.Current == nil && d.UndoneBy == 0 {
		a.startKept(kept, d)
	}
	if kept.Current == nil {
		return nil
	}
	return kept
}

// startKept starts the kept count of d as a copy of its bucket, or empty if d leads to another bucket. Of the request IDs
// it has only those that have ended, because a short window would forget them before their retries arrive.
func (a *Account) startKept(kept *Tally, d *policy.Detour) {
	start := &Count{Spec: d.Spec}
	if !a.hasRoomFor(start) {
		return
	}
	if !d.Moves() {
		from := a.bucket(d.From)
		if previous := a.previous(&from.Tally, d.Spec); previous != nil && !a.hasFollowed(previous, d) {
			a.replaceClosed(kept, previous, d)
		}
		start.Strict = from.Strict
		if c := a.inFormerWindows(a.copyOf(&from.Tally, start), d); c.Role == Closed {
			a.Close(kept, c)
		} else {
			start, c.Bucket.Reservations = c, nil
		}
		start.keepEnded(from.Current, a.Now)
	}
	a.put(kept, start)
}

// replaceClosed gives t the closed window c, which may be nil. It first deletes one that is not of the
// windows before d, because its units count in their true window.
func (a *Account) replaceClosed(t *Tally, c *Count, d *policy.Detour) {
	if old := a.closed(t); old != nil && !old.follows(d.Spec) {
		t.Closed = nil
	}
	if t.Earlier.End() > d.At && !t.Earlier.follows(d.Spec) {
		t.Earlier = nil
	}
	a.Close(t, c)
}

// withKept returns a bucket and the kept counts that may replace it.
func (a *Account) withKept(b *Bucket) []*Tally {
	all := []*Tally{&b.Tally}
	for _, d := range b.detours {
		if kept := a.kept(&d); !d.Moves() && kept.Current != nil {
			all = append(all, &kept.Tally)
		}
	}
	return all
}

// Undo brings back the kept counts of the detours that have been undone. It must precede any other use of the bucket.
func (a *Account) Undo(detours []policy.Detour) {
	if a.Replica {
		return
	}
	undone := slices.DeleteFunc(slices.Clone(detours), func(d policy.Detour) bool { return d.UndoneBy == 0 })
	slices.SortFunc(undone, func(x, y policy.Detour) int { return cmp.Compare(x.UndoneBy, y.UndoneBy) })
	for _, d := range undone {
		if d.Moves() {
			a.moveBack(&d)
		} else {
			a.convertBack(&d, detours)
		}
	}
	if invariant.Checked {
		a.assertNoneKept(undone)
	}
}

// takeKept removes the kept count of d and its previous window, and returns them. Either may be nil.
func (a *Account) takeKept(d *policy.Detour) (count, previous *Count) {
	kept := a.kept(d)
	previous, kept.Closed = a.previous(&kept.Tally, d.Spec), nil
	count = kept.take()
	if count != nil {
		count = count.clone(a.Now)
		count.Bucket.Reservations = nil
	}
	return count, previous
}

// convertBack replaces a bucket with the kept count of d, which is one of its detours.
func (a *Account) convertBack(d *policy.Detour, detours []policy.Detour) {
	bucket := &a.bucket(d.From).Tally
	withIDs := a.kept(d).Current
	kept, previous := a.takeKept(d)
	if kept == nil {
		if previous != nil { // it may outlast its kept count
			a.replaceClosed(bucket, previous, d)
		}
		return
	}
	replace := func(t *Tally, c *Count) {
		t.take() // a window that only the mistake has ended must not be closed
		a.put(t, c)
		a.replaceClosed(t, previous, d)
	}
	for _, other := range detours {
		switch {
		case other.Moves() || other.Edit <= d.Edit:
		case other.UndoneBy != 0 && other.UndoneBy < d.UndoneBy: // its count has returned, and must not do so again
		case other.Edit == d.UndoneBy: // the undo can be undone too
			a.counting(&other)
		case other.Edit < d.UndoneBy: // its count began with what the mistake had left
			replace(&a.kept(&other).Tally, kept.clone(a.Now))
		}
	}
	if old := bucket.Current; old != nil && old.Spec.Algorithm != limit.Concurrency {
		kept.Bucket.Reservations = old.clone(a.Now).Bucket.Reservations // so that requests in flight can be settled
	}
	kept.keepEnded(withIDs, a.Now)
	replace(bucket, kept)
}

// moveBack takes the units that were charged during d from the bucket d.To, and adds them to d.From.
func (a *Account) moveBack(d *policy.Detour) {
	from, to := a.bucket(d.From), a.bucket(d.To)
	a.Undo(slices.DeleteFunc(slices.Clone(to.detours), func(other policy.Detour) bool { return other.Moves() }))
	kept, previous := a.takeKept(d)
	resetLater := a.followReset(d)
	if previous != nil {
		a.moveClosedBack(from, to, previous, d)
		if resetLater {
			a.resetOngoing(from, previous)
		}
	}
	if kept == nil {
		return
	}
	units, afterGap := kept.used(a.Now), kept.changedSince(a.Gaps)
	a.CountInKept(a.detoursFor(to, cmp.Or(to.Current, &Count{}).Spec), -units)
	a.count(&to.Tally, -units)
	kept.Strict = from.Strict
	if units > 0 { // an ended window has moved already
		a.addTo(from, kept, afterGap)
	}
}

// moveClosedBack is moveBack for the units of a window that has ended during d.
func (a *Account) moveClosedBack(from, to *Bucket, moved *Count, d *policy.Detour) {
	for _, t := range a.withKept(to) {
		a.retire(t)
		if a.closed(t).End() > d.At {
			t.Closed = a.plus(t.Closed, -moved.Bucket.B)
		} else {
			a.count(t, -moved.Bucket.B)
		}
	}
	for _, t := range a.withKept(from) {
		a.replaceClosed(t, nil, d)
	}
	a.addTo(from, moved, moved.changedSince(a.Gaps))
}

// followReset resets the bucket that a quota has left on the detour d, if the one to which it has moved was reset.
// If the window of that reset has ended, it deletes that window instead. It reports whether the current window was reset.
func (a *Account) followReset(d *policy.Detour) (current bool) {
	kept, from := a.kept(d), a.bucket(d.From)
	if kept.Reset == nil {
		return false
	}
	ended := a.arrived(kept.Reset, OfDetour).AsClosed(a.Now)
	kept.Reset = nil
	if ended == nil {
		a.reset(from, d.Spec, from.Strict)
		return true
	}
	a.resetOngoing(from, ended)
	from.Mark = a.marked(from.Mark, ended.End()-1)
	for _, t := range a.withKept(from) {
		a.retire(t)
		if a.closed(t).End() == ended.End() {
			t.Closed = nil
		}
	}
	return ended.Bucket.B > 1
}

// resetOngoing empties the counts of b in which the window goes on that only a change has ended.
func (a *Account) resetOngoing(b *Bucket, ended *Count) {
	for _, d := range b.detours {
		if !d.Moves() && a.hasFollowed(ended, &d) {
			a.resetKept(&d)
		}
	}
	if a.isMistaken(b, ended) {
		a.Drop(&b.Tally)
	}
}

// isMistaken reports whether c, a copy of b or of its closed window, has the windows of a
// change that was undone.
func (a *Account) isMistaken(b *Bucket, c *Count) bool {
	return b.detours != nil && a.History.Undid(b.Key, c.isQuota(), c.follows, a.Now)
}
