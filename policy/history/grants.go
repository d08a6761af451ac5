package history

import (
	"cmp"
	"fmt"
	"regexp"

	"github.com/rlserver/rlserver/policy"
)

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
