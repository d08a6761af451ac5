package history

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

// The value of a packed policy has the flag packedWord, and the size and the checksum of its list in place of
// the ranges. Its edit has the ranges that differ, so that a refresh takes little of the history.
const packedWord = "PACKED"

func (v Value) isPacked() bool { return v.field(packedWord).Word != "" }

// describes reports whether ranges is the list of a packed value.
func (v Value) describes(ranges *rangeset.Set) bool {
	return v.text(clientWord)+v.text(attrPrefix+address.Attr) == ranges.String()
}

// ranges returns the list of key if v, which is its value in s or nil, is packed.
func (s State) ranges(key Key, v Value) *rangeset.Set {
	if !v.isPacked() {
		return nil
	}
	return s.Policies.Get(key.Name).Ranges()
}

// withDeltas completes an edit that leads from one state to the other.
func (e Edit) withDeltas(before, after State, was, is Value) Edit {
	old, next := before.ranges(e.Key, was), after.ranges(e.Key, is)
	if old == nil && (next == nil || next.Len() > policy.MaxCombinations) { // an undo does not need a new list
		return e
	}
	e.values = old.Diff(next).Append(e.values)
	if end := is.expires(); next != nil && end != 0 && (was.expires() == 0 || end < was.expires()) {
		e.values = old.Diff(nil).Append(e.values)
	}
	return e
}

// deltas returns what e did to the ranges. If it shortened their time, ended removes all the old ones, which
// an undo needs after the new ones have expired.
func (e Edit) deltas() (change, ended rangeset.Delta) {
	r := wire.NewReader(e.values)
	readValue(&r, readValue(&r, nil))
	return rangeset.ReadDelta(&r), rangeset.ReadDelta(&r) // each is empty if it is missing
}

// rewind returns the list that key had before c, given the one after it.
func (c Change) rewind(key Key, ranges *rangeset.Set) *rangeset.Set {
	for _, e := range slices.Backward(slices.Collect(c.Edits())) {
		if e.Key != key {
			continue
		}
		before, after := e.Values()
		switch change, ended := e.deltas(); {
		case !before.isPacked():
			ranges = nil
		case !after.isPacked():
			ranges = change.Removed.Set()
		case !ended.Empty():
			ranges = ended.Removed.Set()
		default:
			ranges = ranges.Apply(change.Reverse())
		}
	}
	return ranges
}

// rangesBefore returns the list of r.target, which is packed, or nil if a later change of it is not kept.
func (c Change) rangesBefore(r *reversal, current *rangeset.Set) *rangeset.Set {
	if ranges := c.rewind(r.Key, current); r.target.describes(ranges) {
		return ranges
	}
	for later := range c.log.Before(math.MaxUint64) {
		if current = later.rewind(r.Key, current); r.target.describes(current) {
			return current
		}
	}
	return nil
}

// addEdit adds the edit of r, which reverses a part of c.
func (p *Plan) addEdit(s State, c Change, r *reversal) {
	current := s.ranges(r.Key, r.current)
	var target *rangeset.Set
	if r.target.isPacked() {
		if target = c.rangesBefore(r, current); target == nil {
			p.conflict(r, "had ranges that the history no longer has; a forced undo does not restore this policy")
			return
		}
	}
	e := newEdit(r.Key, r.current, r.target)
	if current != target {
		e.values = current.Diff(target).Append(e.values)
	}
	p.Edits = append(p.Edits, e)
}

// rangesAfter returns the list of the new value of e, or nil if that is not packed. s must have the old value.
func (s State) rangesAfter(e Edit) *rangeset.Set {
	before, after := e.Values()
	if !after.isPacked() {
		return nil
	}
	change, _ := e.deltas()
	return s.ranges(e.Key, before).Apply(change)
}

// movesClient reports whether e adds the address or range name to a packed list of clients, or removes it.
func (e Edit) movesClient(name string) bool {
	wanted, ok := address.ParseRange(name)
	if !ok {
		return false
	}
	before, after := e.Values()
	if before.Clients() == nil && after.Clients() == nil {
		return false
	}
	change, _ := e.deltas()
	for _, list := range []rangeset.List{change.Added, change.Removed} {
		for network := range list.All() {
			if network == wanted {
				return true
			}
		}
	}
	return false
}

// describeRanges returns a part for the description of an edit, or none for an empty list.
func describeRanges(verb string, list rangeset.List) []string {
	if list.Len() == 0 {
		return nil
	}
	words := []string{verb}
	for network := range list.All() {
		if len(words) > maxShown {
			words = append(words, fmt.Sprintf("and %d more", list.Len()-maxShown))
			break
		}
		words = append(words, address.FormatRange(network))
	}
	return []string{strings.Join(words, " ")}
}
