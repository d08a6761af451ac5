package policy

import (
	"bytes"
	"slices"
)

// PlanChanges are the buckets whose Plan may differ between some views.
type PlanChanges struct {
	// Homes has the result of Rule.Home for each of these buckets, unless Everywhere is set.
	Homes      [][]byte
	Everywhere bool

	view           *View
	names, clients map[string]bool
}

// Has reports whether a bucket is among the changes.
func (c *PlanChanges) Has(bucket []byte) bool {
	return c.names[string(BucketNameOf(bucket))] || len(c.clients) > 0 && c.clients[string(c.view.records.clientOf(bucket))]
}

// PlanChangesSince compares v with earlier views. It skips the records and grants whose memory they share, and reads the
// policies only if a quota has changed.
func (v *View) PlanChangesSince(earlier ...*View) *PlanChanges {
	c := &PlanChanges{view: v, names: map[string]bool{}, clients: map[string]bool{}}
	for _, before := range earlier {
		if v.matcher.seed != before.matcher.seed || v.billed.changes != before.billed.changes {
			c.addPolicies(v, before)
			c.addPolicies(before, v)
		}
		if v.records != before.records && v.billed.count > 0 {
			c.addRecords(v.records, before.records)
			c.addRecords(before.records, v.records)
		}
	}
	return c
}

// addPolicies adds the quotas of v that other lacks.
func (c *PlanChanges) addPolicies(v, other *View) {
	for r := range v.From("") {
		if KeepsPrevious(r.Spec) && other.Get(r.Name) != r {
			c.names[r.BucketName()], c.Everywhere = true, true
		}
	}
}

// addRecords adds the clients with a record or a grant in r that other lacks.
func (c *PlanChanges) addRecords(r, other *Records) {
	if r == nil {
		return
	}
	if other == nil {
		other = &Records{}
	}
	for own, theirs := range r.numbered.unshared(&other.numbered) {
		if own != nil && !bytes.Equal(own, theirs) {
			c.addClient(own.name(), own.fields().keys)
		}
	}
	for own, theirs := range r.grants.unshared(&other.grants) {
		for _, g := range own {
			if !slices.Contains(theirs, g) {
				c.addClient([]byte(g.Client), nil)
			}
		}
	}
}

func (c *PlanChanges) addClient(name, keys []byte) {
	if c.clients[string(name)] {
		return
	}
	c.clients[string(name)] = true
	c.Homes = append(c.Homes, name)
	for key := range slices.Chunk(keys, hashSize) {
		c.Homes = append(c.Homes, appendKeyValue(nil, (*KeyHash)(key)))
		c.Everywhere = c.Everywhere || c.view.billed.scattered > 0
	}
}

// billedQuotas describes the policies of a view that keep their previous window.
type billedQuotas struct {
	count     int
	scattered int    // those whose buckets of one API key are in many slots
	changes   uint64 // how often one was added or removed
	editedAt  int64  // Edit.At of the last such change
}

// note keeps b up to date after r was added (sign 1) or removed (sign -1).
func (b *billedQuotas) note(r *Rule, sign int) {
	if !KeepsPrevious(r.Spec) {
		return
	}
	b.count += sign
	b.changes++
	if len(r.Per) > 1 && r.CountsBy(PerAPIKey) && !r.CountsBy(attrClient) {
		b.scattered += sign
	}
}

// ChangedPlansBefore reports whether v has changes of quotas, records or grants that an earlier view lacks, and all of them
// came before the time end.
func (v *View) ChangedPlansBefore(earlier *View, end int64) bool {
	return v.matcher.seed == earlier.matcher.seed && earlier.PlansChangedAt() < v.PlansChangedAt() && v.PlansChangedAt() < end
}

// PlansChangedAt returns the time of the last change of a quota, a record or a grant, or 0 if that is not known.
func (v *View) PlansChangedAt() int64 {
	if v.records == nil {
		return v.billed.editedAt
	}
	return max(v.billed.editedAt, v.records.changedAt, v.records.grantsExpired)
}

// undoList has the subjects of recent undos, newest first. It is immutable, and is not saved.
type undoList struct {
	policies, clients []string // sorted
	at, undoesAt      int64    // as in Edit
	earlier           *undoList
}

// undosKeptFor is the nanoseconds after which the owners of buckets have long followed an undo.
const undosKeptFor = 600 * 1_000_000_000

// withPlanEdit returns v, which e has made of before, with what ChangedPlansBefore and UndonePlan need to know of e.
func (v *View) withPlanEdit(before *View, e Edit) *View {
	undos := v.undos
	if undos != nil && e.At-undos.at > undosKeptFor {
		undos = nil
	}
	if e.Undoes != 0 && e.At-e.UndoesAt <= CountsKeptFor {
		undos = &undoList{policies: sorted(e.Policies), clients: sorted(e.Clients), at: e.At, undoesAt: e.UndoesAt, earlier: undos}
	}
	if undos == v.undos && v.billed == before.billed {
		return v
	}
	next := v.copy()
	next.undos, next.billed.editedAt = undos, e.At
	return next
}

// UndonePlan reports whether an undo since the view before has taken the plan last from a bucket, in favor of next.
// The undone change must be from before the time end.
func (v *View) UndonePlan(before *View, bucket []byte, last, next Plan, end int64) bool {
	for u := v.undos; u != nil && u != before.undos; u = u.earlier {
		if u.undoesAt >= end {
			continue
		}
		// If both policies exist before and after the undo, the client has changed its plan by other means.
		changed := inSorted(u.policies, last.Name) && (last.Name == next.Name || v.Get(last.Name) == nil)
		returned := inSorted(u.policies, next.Name) && before.Get(next.Name) == nil
		if changed || returned || inSorted(u.clients, string(v.records.clientOf(bucket))) {
			return true
		}
	}
	return false
}
