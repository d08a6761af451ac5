package account

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Kept goes on counting a quota the old way while it is on a detour. It decides nothing, and undo.go brings it back.
type Kept struct {
	Tally
	ID KeptID

	// Reset notes a reset of the bucket to which the quota has moved. It has one unit in the window of that reset.
	Reset *Count
}

// CountInKept repeats a charge in the kept counts of a bucket's detours, or a refund if units is negative. It must
// precede the change of the bucket.
func (a *Account) CountInKept(detours []policy.Detour, units int64) {
	for i := range detours {
		if kept := a.counting(&detours[i]); kept != nil && units != 0 {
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

func (a *Account) startKept(kept *Tally, d *policy.Detour) {
	c := &Count{Spec: d.Spec}
	if !a.hasRoomFor(c) {
		return
	}
	if !d.Moves() {
		bucket := &a.bucket(d.From).Tally
		c = a.beforeDetour(bucket, d)
		if previous := a.previousUnder(bucket, d.Spec); previous != nil && a.asBefore(previous, d) != nil {
			a.replaceClosed(kept, previous, d)
		}
	}
	a.put(kept, c)
}

// beforeDetour returns a copy of d's bucket, in the windows that it had before d, and without request IDs.
func (a *Account) beforeDetour(bucket *Tally, d *policy.Detour) *Count {
	c := a.copyOf(bucket, &Count{Spec: d.Spec, Strict: a.View.Strict(d.From)})
	c.Bucket.Reservations = nil
	before := a.asBefore(c, d)
	if before == nil {
		return c.withUnits(d.Spec, c.used(a.Now), a.Now)
	}
	if limit.Reschedules(c.Spec, d.Spec) {
		before.Spec, before.Bucket = d.Spec, limit.Rescheduled(c.Spec, d.Spec, c.Bucket, a.View.SinceBefore(d, a.Now))
	}
	return before
}

// asBefore returns c, a copy of d's bucket or of its closed window, in the schedule from before d. It returns nil if c
// has later windows. c may have earlier ones, because a bucket follows a new anchor only at its next use.
func (a *Account) asBefore(c *Count, d *policy.Detour) *Count {
	since := a.View.SinceBefore(d, a.Now)
	earlier := limit.Reschedules(c.Spec, d.Spec) && !c.follows(a.schedule(d.From)) && since > limit.WindowStart(c.Spec, c.Bucket)
	switch closed := c.Role == Closed; {
	case closed && (c.follows(d.Spec) || c.End() <= d.At):
		return c
	case closed || !earlier && !c.follows(d.Spec):
		return nil
	}
	return c.following(d.Spec, since)
}

// replaceClosed gives t the closed window c, which may be nil. It first deletes one that is not of the
// windows before d, because its units count in their true window.
func (a *Account) replaceClosed(t *Tally, c *Count, d *policy.Detour) {
	if old := a.closed(t); old != nil && !old.follows(d.Spec) {
		t.Closed = nil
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
