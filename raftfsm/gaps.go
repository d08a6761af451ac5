package raftfsm

import (
	"iter"
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// Gaps lists the takeovers of one slot from before which it may lack counts. The zero value has none. It is
// immutable. cluster/DESIGN.md has the rules.
type Gaps struct {
	oldest uint64 // copies with an earlier slot version were outdated before the first gap
	list   []gap  // by ascending version; the last one is open
}

// gap is one takeover. It is open while it has holders.
type gap struct {
	version uint64   // the slot version that the takeover began
	holders []string // ids of the former owner and replica, until they have returned their copies
	found   bool     // one of them had a complete copy
	newest  Stamp    // the newest returned copy from between the previous gap and this one
}

func (g gap) closed() bool { return len(g.holders) == 0 }

// maxGaps is the length above which a list drops a closed gap. Buckets keep a base for each.
const maxGaps = 8

// Versions returns the slot versions of the takeovers, ascending.
func (g Gaps) Versions() (versions []uint64) {
	for _, one := range g.list {
		versions = append(versions, one.version)
	}
	return versions
}

// Awaits reports whether a node has yet to return its copy. Until then, nothing may overwrite that copy.
func (g Gaps) Awaits(id string) bool {
	return slices.ContainsFunc(g.list, func(one gap) bool { return slices.Contains(one.holders, id) })
}

// LackCopy reports whether the slot awaits more than the last changes, because an open gap has no copy yet.
func (g Gaps) LackCopy() bool {
	return slices.ContainsFunc(g.list, func(one gap) bool { return !one.closed() && !one.found })
}

// Need reports whether a returning copy may have counts that the owner lacks. promoted is the copy with
// which the owner began, or zero. An older copy would only undo resets and refunds.
func (g Gaps) Need(returning, promoted Stamp) bool {
	i := g.after(returning)
	switch {
	case len(g.list) == 0 || returning.Version < g.oldest:
		return false
	case g.after(promoted) == i && promoted.NewerThan(returning):
		return false
	}
	// A newer copy that has returned may be lost again in a later gap.
	return i < 0 || g.LackCopy() || !g.list[i].newest.NewerThan(returning)
}

// after returns the index of the first gap after a copy, or -1.
func (g Gaps) after(s Stamp) int {
	return slices.IndexFunc(g.list, func(one gap) bool { return one.version > s.Version })
}

// opened returns g after a takeover of the slot previous.
func (g Gaps) opened(previous Slot, holders []string, index uint64) Gaps {
	if len(g.list) == 0 {
		g.oldest = min(previous.Counts, previous.Version) // the oldest version that GoesOn accepts
	}
	g.list = append(slices.Clone(g.list), gap{version: index, holders: holders})
	if i := slices.IndexFunc(g.list, gap.closed); i >= 0 && len(g.list) > maxGaps {
		g.list = slices.Delete(g.list, i, i+1)
	}
	return g
}

// without returns g after a node has returned a copy, or after its removal if returned is nil. givenUp
// reports whether a gap has closed without any copy.
func (g Gaps) without(id string, returned *Stamp) (_ Gaps, givenUp bool) {
	g.list = slices.Clone(g.list)
	complete := returned != nil && returned.Version >= max(g.oldest, 1) && returned.Sequence&Unfinished == 0
	if complete {
		if i := g.after(*returned); i >= 0 && returned.NewerThan(g.list[i].newest) {
			g.list[i].newest = *returned
		}
	}
	for i := range g.list {
		one := &g.list[i]
		if at := slices.Index(one.holders, id); at >= 0 {
			one.holders = slices.Delete(slices.Clone(one.holders), at, at+1)
			// An owner between two gaps has no copy if it failed before its first write.
			one.found = one.found || complete || returned != nil && i > 0 && one.closed()
			givenUp = givenUp || one.closed() && !one.found
		}
	}
	for len(g.list) > 0 && g.list[len(g.list)-1].closed() {
		g.list = g.list[:len(g.list)-1]
	}
	return g, givenUp
}

// gapTable has the gaps of all slots. It is copied on write.
type gapTable struct {
	bySlot      map[uint16]Gaps
	givenUp     uint64 // slots whose counts were given up, since the cluster began
	givenUpFrom string // name of the node whose removal or return gave up the last of them
}

// Gaps returns the gaps of a slot.
func (v *View) Gaps(slot uint16) Gaps { return v.gaps.bySlot[slot] }

// AllGaps yields the slots that have gaps, in any order.
func (v *View) AllGaps() iter.Seq2[uint16, Gaps] { return maps.All(v.gaps.bySlot) }

// GivenUp returns how often the wait for a slot's counts has ended without a copy, and the name of the
// node that was last awaited in vain.
func (v *View) GivenUp() (slots uint64, node string) { return v.gaps.givenUp, v.gaps.givenUpFrom }

// openGaps adds a gap to each slot of a node that is about to be taken over.
func (s *state) openGaps(owner string, index uint64) {
	if s.level < gapLevel {
		return
	}
	next := map[uint16]Gaps{}
	maps.Copy(next, s.gaps.bySlot)
	for slot := range uint16(Slots) {
		previous := s.slots.slot(slot)
		if previous.Owner != owner {
			continue
		}
		holders := []string{owner}
		if _, member := s.members[previous.Replica]; member {
			holders = append(holders, previous.Replica)
		}
		next[slot] = next[slot].opened(previous, holders, index)
	}
	s.gaps.bySlot = next
}

// endWait applies Gaps.without to a slot. The table must not be shared with a View.
func (t *gapTable) endWait(slot uint16, m Member, returned *Stamp) {
	if !t.bySlot[slot].Awaits(m.ID) {
		return
	}
	next, givenUp := t.bySlot[slot].without(m.ID, returned)
	if t.bySlot[slot] = next; len(next.list) == 0 {
		delete(t.bySlot, slot)
	}
	if givenUp {
		t.givenUp++
		t.givenUpFrom = m.Name
	}
}

// giveUp ends all waits for a member that is being removed.
func (s *state) giveUp(m Member) {
	s.gaps.bySlot = maps.Clone(s.gaps.bySlot)
	for slot := range s.gaps.bySlot {
		s.gaps.endWait(slot, m, nil)
	}
}

// CopiesReturned is the command that ends the wait for a node's copies of slots, after their owners have
// written to disk what they lacked. It skips the slots whose version has changed meanwhile.
type CopiesReturned struct {
	Node   string // node id
	Slots  []SlotVersion
	Copies []Stamp // one for each slot
}

func (CopiesReturned) kind() Type { return typeCopiesReturned }

func (c CopiesReturned) append(b []byte) []byte {
	return wire.AppendList(appendSlots(appendText(b, c.Node), c.Slots), c.Copies, appendStamp)
}

func readCopiesReturned(d *decoder) CopiesReturned {
	c := CopiesReturned{Node: readID(d), Slots: readSlots(d), Copies: wire.ReadList(d, readStamp)}
	d.Require(len(c.Slots) == len(c.Copies))
	return c
}

func (c CopiesReturned) apply(s *state, index uint64) Result {
	s.gaps.bySlot = maps.Clone(s.gaps.bySlot)
	for i, sv := range c.Slots {
		if s.slots.versions[sv.Slot] == sv.Version {
			s.gaps.endWait(sv.Slot, s.members[c.Node], &c.Copies[i])
		}
	}
	return Result{Version: index}
}

func appendStamp(b []byte, s Stamp) []byte {
	return appendNumber(appendNumber(b, s.Version), s.Sequence)
}
func readStamp(d *decoder) Stamp { return Stamp{d.Uvarint(), d.Uvarint()} }

func appendGap(b []byte, g gap) []byte {
	b = wire.AppendList(appendNumber(b, g.version), g.holders, appendText)
	return appendStamp(wire.AppendBool(b, g.found), g.newest)
}

func readGap(d *decoder) gap {
	return gap{version: d.Uvarint(), holders: wire.ReadList(d, readID), found: d.bool(), newest: readStamp(d)}
}

func (s *state) saveGaps(write func([]byte)) {
	t := &s.gaps
	if len(t.bySlot) == 0 && t.givenUp == 0 {
		return
	}
	head := appendText(appendNumber(nil, t.givenUp), t.givenUpFrom)
	write(appendRuns(head, func(b []byte, slot uint16) []byte {
		return wire.AppendList(appendNumber(b, t.bySlot[slot].oldest), t.bySlot[slot].list, appendGap)
	}))
}

func (s *state) restoreGaps(d *decoder) {
	s.gaps = gapTable{givenUp: d.Uvarint(), givenUpFrom: d.text(), bySlot: map[uint16]Gaps{}}
	readRuns(d, func() func(uint16) {
		run := Gaps{oldest: d.Uvarint(), list: wire.ReadList(d, readGap)}
		return func(slot uint16) {
			if len(run.list) > 0 {
				s.gaps.bySlot[slot] = run
			}
		}
	})
}
