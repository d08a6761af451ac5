package history

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
)

// This file decides which API keys an undo, an import or a restore gives a record.

func (v Value) keys() Field { return v.field(keyWord) }

// revokedKeys returns the keys that e takes from a record.
func (e Edit) revokedKeys() []string {
	if e.Kind != Record || e.Creates() {
		return nil
	}
	before, after := e.Values()
	return before.keys().without(after.keys()).Texts
}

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
		switch of := later.Undoes(); {
		case undone[later.ID]:
		case of > c.ID:
			undone[of] = true
		default:
			for e := range later.Edits() {
				for _, key := range e.revokedKeys() {
					revoked[key] = later.ID
				}
			}
		}
	}
	for e := range c.Edits() { // a later change that is forgotten or too large no longer shows its keys
		for _, text := range e.revokedKeys() {
			key, _ := policy.ParseKeyHash(text)
			if later, _ := c.log.Get(c.log.Revoked.By(key)); later.ID > c.ID && later.Irreversible() != nil {
				revoked[text] = later.ID
			}
		}
	}
	return revoked
}

// noteRevoked remembers the keys that edits revoke. Those of an undo do not count, so an undone import can be made again.
func (l *Log) noteRevoked(id uint64, o Origin, edits []Edit) {
	if o.Undoes() != 0 {
		return
	}
	l.Revoked.Detach()
	var slice yield.Slice
	for _, e := range edits {
		slice.Check()
		for _, text := range e.revokedKeys() {
			key, _ := policy.ParseKeyHash(text) // recordValue has written it
			l.Revoked.Add(key, id)
		}
	}
}

// StaysRevoked returns a function that reports whether a key was revoked, and is in no record again. The earlier
// writes of o's batch do not count, because an import or a restore may move a key with two of them.
func (v *View) StaysRevoked(o Origin) func(policy.KeyHash) bool {
	log := v.Log // begin changes it
	own, _ := log.begin(o)
	return func(key policy.KeyHash) bool {
		_, owned := v.Policies.Records().Owner(key)
		id := log.Revoked.By(key)
		return !owned && id != 0 && id != own
	}
}
