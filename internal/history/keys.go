package history

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

// This file decides which API keys an undo gives a record.

func (v Value) keys() Field { return v.field(keyWord) }

// reversedKeys returns the current keys, without those that the change has added, and with those that it has
// revoked. So the keys that were added or revoked since stay as they are.
func (r *reversal) reversedKeys() []string {
	added, revoked := r.left.keys().without(r.target.keys()), r.target.keys().without(r.left.keys())
	keys := append(r.current.keys().without(added).Texts, revoked.Texts...)
	slices.Sort(keys)
	return slices.Compact(keys)
}

// dropKeys leaves out the API keys that must not return. One that has been revoked again stays revoked. One that
// another client has now stays there, unless the undo takes it from there. That client is not named, because the
// user may not be allowed to see it. revoked returns the result of revokedLater.
func (p *Plan) dropKeys(s State, r *reversal, byKey map[Key]*reversal, revoked func() map[string]uint64) {
	keys := r.target.keys().Texts
	var kept []string
	for _, text := range keys {
		key, _ := policy.ParseKeyHash(text) // State.Apply reports an error
		owner, owned := s.Policies.Records().Owner(key)
		other := byKey[Key{Kind: Record, Name: owner}]
		switch {
		case !owned && revoked()[text] != 0:
			p.conflict(r, fmt.Sprintf("had the API key with the hash %s, which change %d has revoked again; "+
				"a forced undo leaves it revoked", text, revoked()[text]))
		case !owned, other == r, other != nil && !slices.Contains(other.target.keys().Texts, text):
			kept = append(kept, text)
		default:
			p.conflict(r, "had the API key with the hash "+text+", which another client has now; a forced undo leaves it there")
		}
	}
	if len(kept) < len(keys) {
		r.target = r.target.replace(keyWord, kept)
	}
}

// revokedLater returns the keys that changes after c have taken from a record, each with the ID of such a change.
// A later change and its undo do not count, so that several changes can be undone from the last to the first.
func (c Change) revokedLater() map[string]uint64 {
	revoked, undone := map[string]uint64{}, map[uint64]bool{}
	for later := range c.later() {
		switch of := later.undoes(); {
		case undone[later.ID]:
		case of > c.ID:
			undone[of] = true
		default:
			for e := range later.Edits() {
				if e.Kind != Record || e.Creates() {
					continue
				}
				before, after := e.Values()
				for _, key := range before.keys().without(after.keys()).Texts {
					revoked[key] = later.ID
				}
			}
		}
	}
	return revoked
}
