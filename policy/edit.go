package policy

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
)

// This file finds the detours on which a change sends quotas.

// maxQuotaEndpoints is the most endpoints at which the quotas of a changed record are looked up.
const maxQuotaEndpoints = 16

// Edit describes a change of policies or records that can be undone as a whole.
type Edit struct {
	ID       uint64 // higher than that of earlier changes; the batches of an import have the same
	At       int64  // Unix nanoseconds
	Undoes   uint64 // the ID of the change that it reverses, or 0
	UndoesAt int64  // the time of that change

	Policies, Clients []string // the names of the policies and the records that it sets or deletes
}

// Edited returns v, which e has made of before, with the detours of e. If e is an undo, the detours of the
// change that it reverses count as undone, even if e changes no value.
func (v *View) Edited(before *View, e Edit) *View {
	v = v.withPlanEdit(before, e)
	notes := v.notes(before, e)
	if len(notes) == 0 && e.Undoes == 0 && !v.detours.hasEnded(e.At) {
		return v
	}
	t := v.detours.copy()
	t.undo(e.Undoes, e.ID, e.At)
	t.add(e.ID, e.At, notes)
	t.trim(e.At)
	return v.withTable(t)
}

// MovesCounts reports whether e, which would make v of before, brings kept counts back or begins a detour.
func (v *View) MovesCounts(before *View, e Edit) bool {
	return before.detours.canUndo(e.Undoes, e.At) || len(v.notes(before, e)) > 0
}

// notes returns the detours of e between before and v.
func (v *View) notes(before *View, e Edit) []note {
	notes := v.policyNotes(before, e.Policies)
	var slice yield.Slice
	for _, client := range e.Clients {
		slice.Check()
		if !e.creates(before, client) {
			notes = append(notes, v.clientNotes(before, client, e.At)...)
		}
	}
	return notes
}

// creates reports whether e adds a client that is new. That has no counts to lose, and a first import should not
// slow its decisions.
func (e *Edit) creates(before *View, client string) bool {
	return e.Undoes == 0 && before.records.named([]byte(client)) == nil
}

// policyNotes returns the detours of the named policies between before and v.
func (v *View) policyNotes(before *View, names []string) (notes []note) {
	added := map[note]bool{}
	add := func(old *Rule, to string, onlyLimit int64) {
		n := note{from: old.keyPrefix, to: to, limit: onlyLimit}
		if !added[n] {
			added[n] = true
			n.windows = old.windows()
			notes = append(notes, n)
		}
	}
	changes := v.quotaChanges(before, names)
	sources := v.sourcesOf(changes)
	for _, c := range changes {
		own := c.Old.keyPrefix
		// Abandoned buckets need a detour too, because a later policy may find them.
		if heir := v.RuleOf([]byte(own)); heir == nil || !limit.SameWindows(heir.Spec, c.Old.Spec) {
			add(c.Old, own, 0)
			if c.New != nil && c.New.keyPrefix == own {
				add(c.Old, own, c.New.Limit)
			}
		}
		if !c.Old.movesTo(c.New) || v.countsBeside(c.Old, c.New) || before.countsBeside(c.New, c.Old) {
			continue
		}
		for _, onlyLimit := range []int64{0, c.New.Limit} {
			if sources[charges{c.New.keyPrefix, onlyLimit}] == own {
				add(c.Old, c.New.keyPrefix, onlyLimit)
			}
		}
	}
	return notes
}

// quotaChanges returns what has become of those named policies that were quotas. A policy with the scope, conditions
// and buckets of one is its successor. Otherwise a deleted one counts as renamed if a new one has its scope and conditions.
func (v *View) quotaChanges(before *View, names []string) (changes []Change) {
	var olds, news []*Rule
	for _, name := range names {
		if old := before.Get(name); old.isQuota() {
			olds, changes = append(olds, old), append(changes, Change{Name: name, Old: old})
		}
		if r := v.Get(name); r != nil {
			news = append(news, r)
		}
	}
	conditions := func(r *Rule) string {
		return fmt.Sprintf("%q %q %q %q %q", r.Scope, r.ClientValues(), r.TierValues(), r.EndpointValues(), r.Attrs)
	}
	successors := map[*Rule]*Rule{}
	pairUp(olds, news, []func(*Rule) string{
		func(r *Rule) string { return r.keyPrefix + r.Name },
		func(r *Rule) string { return r.keyPrefix + conditions(r) },
		func(r *Rule) string { return r.Name },
		func(r *Rule) string { return fmt.Sprint(conditions(r), r.kind, r.Window) },
		func(r *Rule) string { return conditions(r) + r.kind },
		conditions,
	}, func(old, r *Rule) bool {
		if old.Name == r.Name || old.keyPrefix == r.keyPrefix || before.Get(r.Name) == nil {
			successors[old] = r
		}
		return successors[old] != nil
	})
	for i := range changes {
		changes[i].New = successors[changes[i].Old]
	}
	return changes
}

// countsBeside reports whether another plan in the bucket of r may count the requests of other, because that is a
// shadow or of another kind. An undo would count them twice, or not at all, if it moved units between the two.
func (v *View) countsBeside(r, other *Rule) bool {
	if other.Mode != Shadow && other.competesWith(r) {
		return false
	}
	for plan := range v.sharing(r.BucketName()) {
		mayMatch := plan.list(attrClient) == nil && (plan.list(attrTier) == nil || r.list(attrTier) == nil)
		if mayMatch && plan.Name != r.Name && plan.enforcesQuota() {
			return true
		}
	}
	return false
}

// movesTo reports whether next, which may be nil, counts the same units as r in buckets that differ only in
// their name. Without PER values, the name also selects the slot.
func (r *Rule) movesTo(next *Rule) bool {
	return next != nil && next.HasBuckets() && next.keyPrefix != r.keyPrefix &&
		(r.Per == nil && next.Per == nil || len(r.Per) > 0 && slices.Equal(r.Per, next.Per)) &&
		next.Prefix4 == r.Prefix4 && next.Prefix6 == r.Prefix6 && next.Cost == r.Cost
}

// charges stands for the charges of the buckets with a key prefix: those with a limit, or all if it is 0.
type charges struct {
	keyPrefix string
	limit     int64
}

// sourcesOf returns the key prefix to which charges went before the changes moved them. It is empty unless
// they all come from the same buckets.
func (v *View) sourcesOf(changes []Change) map[charges]string {
	moved, targets := map[*Rule]string{}, map[string]bool{}
	for _, c := range changes {
		if c.Old.movesTo(c.New) {
			moved[c.New] = c.Old.keyPrefix
			targets[c.New.BucketName()] = true
		}
	}
	sources := map[charges]string{}
	for bucket := range targets {
		for r := range v.sharing(bucket) {
			for _, these := range []charges{{r.keyPrefix, 0}, {r.keyPrefix, r.Limit}} {
				if source, known := sources[these]; known && source != moved[r] {
					sources[these] = ""
				} else {
					sources[these] = moved[r]
				}
			}
		}
	}
	return sources
}

// clientNotes returns the detours of a client whose record may differ between before and v.
func (v *View) clientNotes(before *View, client string, now int64) (notes []note) {
	old := before.records.named([]byte(client)).fields()
	next := v.records.named([]byte(client)).fields()
	if !bytes.Equal(old.anchor, next.anchor) {
		notes = append(notes, note{client: client, anchor: string(old.anchor), anchorSince: old.anchorSince})
	}
	changes := v.planChanges(before, client, now)
	for _, c := range changes {
		if c.Old == nil || c.Old.Per != nil || !IsQuota(c.Old.Spec) || !c.Old.movesTo(c.New) {
			continue
		}
		n := note{client: client, from: c.Old.keyPrefix, to: c.New.keyPrefix, windows: c.Old.windows()}
		hasOtherSource := func(other Change) bool {
			return other.New.keyPrefix == n.to && (other.Old == nil || other.Old.keyPrefix != n.from)
		}
		if !slices.ContainsFunc(changes, hasOtherSource) && !slices.Contains(notes, n) {
			notes = append(notes, n)
		}
	}
	return notes
}

// planChanges pairs each policy of v that decides for a client with the most similar one of its scope that the record
// in before selects.
// It tries a request without an endpoint, and the endpoints of quotas; a pattern matches its own text.
// It returns nil if both records have the same tier and attributes.
func (v *View) planChanges(before *View, client string, now int64) (changes []Change) {
	old := before.records.named([]byte(client)).fields()
	next := v.records.named([]byte(client)).fields()
	if v.Len() == 0 || bytes.Equal(old.tier, next.tier) && bytes.Equal(old.attrs, next.attrs) {
		return nil
	}
	endpoints := []string{""}
	countsIn(v.quotaEndpoints).Scan(func(endpoint string, _ int) bool {
		endpoints = append(endpoints, endpoint)
		return len(endpoints) <= maxQuotaEndpoints
	})
	for _, endpoint := range slices.Compact(endpoints) {
		rulesBy := func(records *View) (rules []*Rule) {
			req := Request{Client: []byte(client), Endpoint: []byte(endpoint), Now: now}
			records.Identify(&req)
			for _, pick := range v.Resolve(&req, nil) {
				if pick.Rule != nil {
					rules = append(rules, pick.Rule)
				}
			}
			return rules
		}
		added := pairUp(rulesBy(before), rulesBy(v), []func(*Rule) string{
			func(r *Rule) string { return r.keyPrefix },
			func(r *Rule) string { return fmt.Sprintln(r.Scope, r.kind, r.Window) },
			func(r *Rule) string { return fmt.Sprintln(r.Scope, r.kind) },
			func(r *Rule) string { return r.Scope },
		}, func(old, r *Rule) bool {
			changes = append(changes, Change{Old: old, New: r})
			return true
		})
		for _, r := range added {
			changes = append(changes, Change{New: r})
		}
	}
	return changes
}
