package policy

import (
	"bytes"
	"fmt"
	"slices"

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

// transition compares the views before and after an edit, to find what becomes of quotas.
type transition struct {
	before, after *View
	edit          Edit
}

// Edited returns v, which e has made of before, with the detours of e. If e is an undo, the detours of the
// change that it reverses count as undone, even if e changes no value.
func (v *View) Edited(before *View, e Edit) *View {
	v = v.withPlanEdit(before, e)
	notes := (&transition{before, v, e}).notes()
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
	return before.detours.canUndo(e.Undoes, e.At) || len((&transition{before, v, e}).notes()) > 0
}

// notes returns the detours of the edit.
func (t *transition) notes() []note {
	notes := t.policyNotes()
	for _, client := range paced(t.edit.Clients) {
		if !t.creates(client) {
			notes = append(notes, t.clientNotes(client)...)
		}
	}
	return notes
}

// creates reports whether the edit adds a client that is new. That has no counts to lose, and a first import should
// not slow its decisions.
func (t *transition) creates(client string) bool {
	return t.edit.Undoes == 0 && t.before.records.named([]byte(client)) == nil
}

// policyNotes returns the detours of the edit's policies.
func (t *transition) policyNotes() (notes []note) {
	added := map[note]bool{}
	add := func(old *Rule, to string, onlyLimit int64) {
		n := note{from: old.keyPrefix, to: to, limit: onlyLimit}
		if !added[n] {
			added[n] = true
			n.windows = old.windows()
			notes = append(notes, n)
		}
	}
	changes := t.quotaChanges()
	sources := t.sourcesOf(changes)
	for _, c := range changes {
		own := c.Old.keyPrefix
		// Abandoned buckets need a detour too, because a later policy may find them.
		if heir := t.after.RuleOf([]byte(own)); heir == nil || !limit.SameWindows(heir.Spec, c.Old.Spec) {
			add(c.Old, own, 0)
			if c.New != nil && c.New.keyPrefix == own {
				add(c.Old, own, c.New.Limit)
			}
		}
		if !c.Old.movesTo(c.New) || t.after.countsBeside(c.Old, c.New) || t.before.countsBeside(c.New, c.Old) {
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

// quotaChanges returns what has become of those of the edit's policies that were quotas. A policy with the scope, conditions
// and buckets of one is its successor. Otherwise a deleted one counts as renamed if a new one has its scope and conditions.
func (t *transition) quotaChanges() (changes []Change) {
	var olds, news []*Rule
	for _, name := range t.edit.Policies {
		if old := t.before.Get(name); old.isQuota() {
			olds, changes = append(olds, old), append(changes, Change{Name: name, Old: old})
		}
		if r := t.after.Get(name); r != nil {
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
		if old.Name == r.Name || old.keyPrefix == r.keyPrefix || t.before.Get(r.Name) == nil {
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
func (t *transition) sourcesOf(changes []Change) map[charges]string {
	moved, targets := map[*Rule]string{}, map[string]bool{}
	for _, c := range changes {
		if c.Old.movesTo(c.New) {
			moved[c.New] = c.Old.keyPrefix
			targets[c.New.BucketName()] = true
		}
	}
	sources := map[charges]string{}
	for bucket := range targets {
		for r := range t.after.sharing(bucket) {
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

// clientNotes returns the detours of a client whose record the edit may have changed.
func (t *transition) clientNotes(client string) (notes []note) {
	old := t.before.records.named([]byte(client)).fields()
	next := t.after.records.named([]byte(client)).fields()
	if !bytes.Equal(old.anchor, next.anchor) {
		notes = append(notes, note{client: client, anchor: string(old.anchor), anchorSince: old.anchorSince})
	}
	changes := t.planChanges(client)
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

// planChanges pairs each policy that decides for a client after the edit with the most similar one of its scope that
// the former record selects.
// It tries a request without an endpoint, and the endpoints of quotas; a pattern matches its own text.
// It returns nil if both records have the same tier and attributes.
func (t *transition) planChanges(client string) (changes []Change) {
	old := t.before.records.named([]byte(client)).fields()
	next := t.after.records.named([]byte(client)).fields()
	if t.after.Len() == 0 || bytes.Equal(old.tier, next.tier) && bytes.Equal(old.attrs, next.attrs) {
		return nil
	}
	endpoints := []string{""}
	countsIn(t.after.census.quotaEndpoints).Scan(func(endpoint string, _ int) bool {
		endpoints = append(endpoints, endpoint)
		return len(endpoints) <= maxQuotaEndpoints
	})
	for _, endpoint := range slices.Compact(endpoints) {
		rulesBy := func(records *View) (rules []*Rule) {
			req := Request{Client: []byte(client), Endpoint: []byte(endpoint), Now: t.edit.At}
			records.Identify(&req)
			for _, pick := range t.after.Resolve(&req, nil) {
				if pick.Rule != nil {
					rules = append(rules, pick.Rule)
				}
			}
			return rules
		}
		added := pairUp(rulesBy(t.before), rulesBy(t.after), []func(*Rule) string{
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
