package account

import "github.com/rlserver/rlserver/policy"

// Kept goes on counting a quota the old way while it is on a detour. It decides nothing, and undo.go brings it back.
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
