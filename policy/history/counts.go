package history

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/policy"
)

// This file says in the notes of a plan which counts of quotas return.

// namesInNote limits the policies or clients that a note names.
const namesInNote = 3

// outlook is what the undo of a change does to quotas. Its notes name only what the change itself names,
// because the user may not be allowed to see more.
type outlook struct {
	current, before, after State // now, without the change, and with it
	change                 Change
	byKey                  map[Key]*reversal
	now                    int64

	quotas   []policy.Outlook
	undoneBy uint64
}

// noteCounts completes a plan that has its edits.
func (p *Plan) noteCounts(s State, c Change, all []*reversal, byKey map[Key]*reversal, now int64) {
	before, err := s.Apply(p.Edits, 0, now)
	if err != nil {
		return // the undo fails too
	}
	policies, clients := Subjects(p.Edits)
	undo := policy.Edit{At: now, Undoes: c.ID, Policies: policies, Clients: clients}
	p.MovesCounts = before.Policies.MovesCounts(s.Policies, undo)

	o := outlook{current: s, before: before, after: s.asLeft(all, now), change: c, byKey: byKey, now: now}
	original := policy.Edit{ID: c.ID, At: now, Policies: policies, Clients: clients}
	o.quotas, o.undoneBy = s.Policies.Outlooks(before.Policies, o.after.Policies, original)
	p.grants = o.strandedGrants()
	p.Notes = slices.Concat(o.notes(), o.repetitions(), o.uncountedNotes(all), grantsNote(len(p.grants)), p.Notes)
}

// asLeft returns s with the policies and records as a change has left them, or s if that is not valid.
func (s State) asLeft(all []*reversal, now int64) State {
	var edits []Edit
	for _, r := range all {
		if left := r.left.at(now); (r.Kind == Policy || r.Kind == Record) && !left.isPacked() && !r.current.equal(left) {
			edits = append(edits, newEdit(r.Key, r.current, left))
		}
	}
	if after, err := s.Apply(edits, 0, now); err == nil {
		return after
	}
	return s
}

// keyOf returns the key of the edit that has touched a quota.
func keyOf(q *policy.Outlook) Key {
	switch {
	case q.Client != "":
		return Key{Kind: Record, Name: q.Client}
	case q.Old != nil:
		return Key{Kind: Policy, Name: q.Old.Name}
	}
	return Key{Kind: Policy, Name: q.New.Name}
}

// notes returns one note for each fate, first for those that lose units.
func (o *outlook) notes() (notes []string) {
	keys := map[policy.Fate][]Key{}
	for i := range o.quotas {
		q := &o.quotas[i]
		keys[q.Fate] = append(keys[q.Fate], keyOf(q))
	}
	const earlier = "for %s, the units from before the change count again, but those used since "
	for _, row := range []struct {
		fate policy.Fate
		text string
	}{
		{policy.FateLost, "the counts of %s do not return, because " + o.whyLost()},
		{policy.FateNewClient, "the counts of %s from before the change do not return if it has ended or moved them, " +
			"because no count is kept for a new record"},
		{policy.FateStays, earlier + "stay in the bucket that was charged"},
		{policy.FateUncounted, earlier + "do not count"},
		{policy.FateEnds, "the counts of %s end, because only the change has made a quota of them"},
		{policy.FateReturns, "the counts of %s return, with the units that were used since the change"},
		{policy.FateUntouched, "the counts of %s stay as they are, because their windows and buckets do not change"},
	} {
		if len(keys[row.fate]) > 0 {
			notes = append(notes, fmt.Sprintf(row.text, describeKeys(slices.Compact(keys[row.fate]))))
		}
	}
	return notes
}

func (o *outlook) whyLost() string {
	switch {
	case o.undoneBy != 0:
		return fmt.Sprintf("change %d has undone this change already", o.undoneBy)
	case o.now-o.change.Time >= policy.CountsKeptFor:
		return "the change is over 24 hours old"
	}
	return "they are not kept; later changes push out the oldest kept counts"
}

// repetitions names the later changes that have made the same mistake, if their undo brings the lost counts back.
func (o *outlook) repetitions() (notes []string) {
	lost := map[Key]bool{}
	for i := range o.quotas {
		if q := &o.quotas[i]; q.Fate == policy.FateLost {
			lost[keyOf(q)] = true
		}
	}
	for later := range o.change.later() {
		if len(lost) == 0 {
			break
		}
		if view := o.current.Policies; !view.MovesCounts(view, policy.Edit{At: o.now, Undoes: later.ID}) {
			continue
		}
		var keys []Key
		for e := range later.Edits() {
			if lost[e.Key] && o.byKey[e.Key].isRepeatedBy(e) {
				keys = append(keys, e.Key)
				delete(lost, e.Key)
			}
		}
		if len(keys) > 0 {
			const note = "change %d has changed %s again; to bring the counts back, run rlserver undo %[1]d instead"
			notes = append(notes, fmt.Sprintf(note, later.ID, describeKeys(keys)))
		}
	}
	return notes
}

// isRepeatedBy reports whether e leads away from the old value of an option that r restores.
func (r *reversal) isRepeatedBy(e Edit) bool {
	before, after := e.Values()
	return slices.ContainsFunc(differingWords(r.target, r.left), func(word string) bool {
		old := r.target.field(word)
		return old.equal(before.field(word)) && !old.equal(after.field(word))
	})
}

// uncountedNotes returns the notes on requests that no detour can follow.
func (o *outlook) uncountedNotes(all []*reversal) (notes []string) {
	var keyed, domains []Key
	for _, r := range all {
		switch {
		case r.Kind == Domain && r.target != nil && !r.skipped:
			domains = append(domains, r.Key)
		case r.Kind == Record && r.left == nil && r.target.field(keyWord).Texts != nil:
			keyed = append(keyed, r.Key)
		}
	}
	if len(keyed) > 0 {
		const note = "requests that named %s only by an API key while the record was deleted do not count"
		notes = append(notes, fmt.Sprintf(note, describeKeys(keyed)))
	}
	if len(domains) > 0 {
		const note = "no counts are kept for Envoy's domains, so any that the change has ended in %s do not return"
		notes = append(notes, fmt.Sprintf(note, describeKeys(domains)))
	}
	return notes
}

// describeKeys names the first keys, as in "policy a, client b and 7 more".
func describeKeys(keys []Key) string {
	var names []string
	for _, key := range keys[:min(len(keys), namesInNote)] {
		if key.Kind == Record {
			names = append(names, "client "+shown(key.Name))
		} else {
			names = append(names, key.String())
		}
	}
	if more := len(keys) - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

// A grant belongs to a bucket and has a fixed end. So one that was made during a mistake may not follow its undo.

// strandedGrant is a grant that would have had another bucket or a later end without the change.
type strandedGrant struct {
	Edit
	policy string // in which to grant the units again; empty if that takes no grants
}

// strandedGrants reads the history and not the grants, because a wrong window may have ended them already.
func (o *outlook) strandedGrants() (all []strandedGrant) {
	moves := map[Key][]*policy.Rule{} // the former policies, by the client, if any, and the bucket after the change
	for _, q := range o.quotas {
		if q.Old != nil && q.New != nil {
			key := Key{Grant, q.Client, q.New.BucketName()}
			moves[key] = append(moves[key], q.Old)
		}
	}
	replaced := map[Key]bool{} // by a later grant
	for later := range o.change.later() {
		for e := range later.Edits() {
			if e.Kind != Grant || replaced[e.Key] {
				continue
			}
			replaced[e.Key] = true
			name := cmp.Or(o.formerPolicy(moves[e.Key], e.Name), o.formerPolicy(moves[Key{Grant, "", e.In}], e.Name), e.In)
			if g, ok := o.strand(e, name, later.Time, replaced); ok {
				all = append(all, g)
			}
		}
	}
	return all
}

// formerPolicy returns the name of the first of rules that can apply to a client without the change, or "".
func (o *outlook) formerPolicy(rules []*policy.Rule, client string) string {
	for _, r := range rules {
		if o.before.Policies.UnmetCondition(r, client) == "" {
			return r.Name
		}
	}
	return ""
}

// strand compares the grant that e has made at a time with the one that it would have made in the named policy
// without the change.
func (o *outlook) strand(e Edit, name string, at int64, replaced map[Key]bool) (_ strandedGrant, ok bool) {
	_, value := e.Values()
	made, err := o.after.Policies.NewGrant(e.Name, e.In, 0, at)
	if err != nil || made.End != value.expires() {
		return strandedGrant{}, false // it was removed, or does not follow the windows of the change
	}
	right, err := o.before.Policies.NewGrant(e.Name, name, 0, at)
	switch {
	case err != nil:
		return strandedGrant{Edit: e}, made.End > o.now
	case right.Bucket == e.In:
		ok = made.End < right.End
	default:
		ok = !replaced[Key{Grant, e.Name, right.Bucket}]
	}
	return strandedGrant{e, name}, ok && right.End > o.now
}

// grantsNote names no client, because the user may not be allowed to see it.
func grantsNote(stranded int) []string {
	if stranded == 0 {
		return nil
	}
	const note = "grants that were made since the change do not follow the undo, or end too early: %d; " +
		"rlserver history --kind grant lists all grants, and rlserver grant makes one again"
	return []string{fmt.Sprintf(note, stranded)}
}

// NameGrants adds a note for each grant that does not follow the undo, if the user sees its edit.
func (p *Plan) NameGrants(sees func(Edit) bool) {
	plain := regexp.MustCompile(`^\w[\w.:@/-]*$`)
	word := func(name, placeholder string) string { return cmp.Or(plain.FindString(name), placeholder) }
	for _, g := range p.grants {
		if !sees(g.Edit) {
			continue
		}
		_, value := g.Values()
		units := value.text(unitsWord)
		note := fmt.Sprintf("the grant of %s units to %s in %s does not follow", units, shown(g.Name), shown(g.In))
		if g.policy != "" {
			const command = "; after the undo, run rlserver grant %s %s --policy %s"
			note += fmt.Sprintf(command, word(g.Name, "CLIENT"), units, word(g.policy, "NAME"))
		}
		p.Notes = append(p.Notes, note)
	}
}
