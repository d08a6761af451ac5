package policy

import "slices"

// This file says what the undo of a change does to the counts of quotas. It compares the detours that edit.go
// finds for the change with those that are still noted.

// Fate is what an undo does to the count of a quota.
type Fate uint8

// The values of Fate.
const (
	FateUntouched Fate = iota // the change gave the quota no other windows and no other bucket
	FateReturns               // the count returns, with the units that were used since the change
	FateStays                 // the units since the change stay in the bucket that was charged
	FateUncounted             // no quota has counted the units since the change
	FateEnds                  // only the change has made it a quota
	FateNewClient             // the change has created the client's record, so no count was kept
	FateLost                  // the detour is undone, too old, or no longer noted
)

// Outlook is the Fate of a policy's counts, or of one client's.
type Outlook struct {
	Fate     Fate
	Client   string // empty for all clients of a policy
	Old, New *Rule  // the policy without the change and with it; either may be nil, and both are for a client's anchor
}

// forecast finds the fates for the undo of an edit.
type forecast struct {
	transition
	detours *detourTable // those that are noted now; may be nil
}

// Outlooks returns what an undo of e at the time e.At does to the quotas that e has touched. v has the detours,
// and e makes after of before. undoneBy is the ID of an earlier undo that has brought the counts back, or 0.
func (v *View) Outlooks(before, after *View, e Edit) (all []Outlook, undoneBy uint64) {
	f := forecast{transition{before, after, e}, v.detours}
	all = f.policyOutlooks()
	takesAnchors := false
	for r := range before.From("") {
		if takesAnchors = r.takesAnchors(); takesAnchors || len(e.Clients) == 0 {
			break
		}
	}
	for _, client := range paced(e.Clients) {
		notes := f.clientNotes(client)
		if takesAnchors && len(notes) > 0 && notes[0].isAnchor() {
			all = append(all, Outlook{Fate: f.fateOf(&notes[0]), Client: client})
		}
		all = append(all, f.planOutlooks(client, notes)...)
	}
	if v.detours != nil {
		noted, _ := changesIn(v.detours.changes).Get(e.ID)
		undoneBy = noted.undoneBy
	}
	return all, undoneBy
}

// fateOf returns the fate of a count that needs the detour n of the edit.
func (f *forecast) fateOf(n *note) Fate {
	switch {
	case f.detours.canUndo(f.edit.ID, f.edit.At) && f.detours.holds(f.edit.ID, n):
		return FateReturns
	case n.client != "" && f.creates(n.client) && !f.detours.holds(f.edit.ID, n): // an undo keeps its count
		return FateNewClient
	}
	return FateLost
}

func (f *forecast) policyOutlooks() (all []Outlook) {
	notes := map[[2]string]*note{}
	for _, n := range f.policyNotes() {
		notes[[2]string{n.from, n.to}] = &n
	}
	successors := map[*Rule]bool{}
	for _, c := range f.quotaChanges() {
		successors[c.New] = true
		to := c.Old.keyPrefix
		if c.Old.movesTo(c.New) {
			to = c.New.keyPrefix
		}
		o := Outlook{Old: c.Old, New: c.New}
		switch n, effect := notes[[2]string{c.Old.keyPrefix, to}], c.QuotaEffect(f.after); {
		case effect == QuotaDeleted:
			o.Fate = FateUncounted
		case effect == QuotaMoved && (n == nil || n.from == n.to):
			o.Fate = FateStays
		case n != nil:
			o.Fate = f.fateOf(n)
		}
		all = append(all, o)
	}
	for _, name := range f.edit.Policies {
		reverse := Change{name, f.after.Get(name), f.before.Get(name)}
		if !successors[reverse.Old] && reverse.QuotaEffect(f.before).EndsCounts() {
			all = append(all, Outlook{Fate: FateEnds, Old: reverse.New, New: reverse.Old})
		}
	}
	return all
}

// planOutlooks returns the outlooks of the quotas that a client's record has selected only before the edit. notes are
// the client's detours.
func (f *forecast) planOutlooks(client string, notes []note) (all []Outlook) {
	undo := transition{f.after, f.before, f.edit}
	for _, reverse := range undo.planChanges(client) {
		o := Outlook{Fate: FateStays, Client: client, Old: reverse.New, New: reverse.Old}
		if !IsQuota(o.Old.Spec) || o.New != nil && o.New.keyPrefix == o.Old.keyPrefix {
			continue
		}
		if o.New == nil || !o.New.HasBuckets() {
			o.Fate = FateUncounted
		} else if i := slices.IndexFunc(notes, func(n note) bool { return n.from == o.Old.keyPrefix }); i >= 0 {
			o.Fate = f.fateOf(&notes[i])
		}
		all = append(all, o)
	}
	return all
}
