package raftfsm

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
	buckets "github.com/rlserver/rlserver/state" // renamed because this package has a type named state
)

// Slots is the number of hash slots.
const Slots = buckets.Slots

// Slot describes the ownership of one hash slot.
type Slot struct {
	Owner   string // node id of the owner; empty if the slot is unowned
	Replica string // id of the node that keeps a copy of the buckets; empty if there is none
	Version uint64 // Raft log index of the last change of owner
	// Counts is the oldest slot version from which the owner may use stored buckets. Older buckets
	// are stale, because another node has served the slot since. Counts is 0 if the slot had no
	// previous owner, and Lost if the previous owner's buckets are lost.
	Counts uint64
	// Crashed is the slot version at which a replica took over from a failed owner. Buckets of
	// earlier versions may lack that owner's last changes. Crashed is 0 if no replica has taken
	// over since the last handover.
	Crashed uint64
}

// slotTable holds the ownership of all slots and is copied on write. It stores nodes as small
// numbers instead of ids, so that a copy takes 450 KiB instead of about 1 MiB.
type slotTable struct {
	nodes       []string // node ids; may include nodes that no slot refers to any more
	totals      []int    // how many slots each of nodes owns
	owners      [Slots]uint16
	replicas    [Slots]uint16
	versions    [Slots]uint64
	oldestData  [Slots]uint64
	takenOverAt [Slots]uint64
}

// noNode is the node number for a missing owner or replica. Any other number n refers to
// slotTable.nodes[n-1].
const noNode = 0

func (t *slotTable) slot(slot uint16) Slot {
	return Slot{
		Owner: t.nodeID(t.owners[slot]), Replica: t.nodeID(t.replicas[slot]),
		Version: t.versions[slot], Counts: t.oldestData[slot], Crashed: t.takenOverAt[slot],
	}
}

func (t *slotTable) nodeID(number uint16) string {
	if number == noNode {
		return ""
	}
	return t.nodes[number-1]
}

// number returns the table's number for a node id, or noNode if the table lacks the node.
func (t *slotTable) number(id string) uint16 {
	return uint16(slices.Index(t.nodes, id) + 1)
}

// owned returns the number of slots that a node owns.
func (t *slotTable) owned(id string) int {
	if number := t.number(id); number != noNode {
		return t.totals[number-1]
	}
	return 0
}

// set updates one slot. The table must not be shared with a View; see mutableSlots.
func (t *slotTable) set(slot uint16, s Slot) {
	t.countOwner(slot, -1)
	t.owners[slot], t.replicas[slot] = t.add(s.Owner), t.add(s.Replica)
	t.countOwner(slot, 1)
	t.versions[slot], t.oldestData[slot], t.takenOverAt[slot] = s.Version, s.Counts, s.Crashed
}

// countOwner adds n to the total of the slot's owner, if it has one.
func (t *slotTable) countOwner(slot uint16, n int) {
	if number := t.owners[slot]; number != noNode {
		t.totals[number-1] += n
	}
}

// add returns the table's number for a node id, and adds the node if needed.
func (t *slotTable) add(id string) uint16 {
	if number := t.number(id); number != noNode || id == "" {
		return number
	}
	t.nodes, t.totals = append(t.nodes, id), append(t.totals, 0)
	return uint16(len(t.nodes))
}

// mutableSlots replaces the slot table with a copy that the caller may modify. The copy omits nodes
// that are neither owner nor replica of any slot.
func (s *state) mutableSlots() *slotTable {
	next := *s.slots
	next.nodes, next.totals = nil, nil
	numbers := make([]uint16, len(s.slots.nodes)+1) // maps old node numbers to new ones
	renumber := func(number *uint16) {
		if *number != noNode && numbers[*number] == noNode {
			numbers[*number] = next.add(s.slots.nodes[*number-1])
		}
		*number = numbers[*number]
	}
	for slot := range next.owners {
		renumber(&next.owners[slot])
		renumber(&next.replicas[slot])
		next.countOwner(uint16(slot), 1)
	}
	s.slots = &next
	return &next
}

// Slot returns the owner, replica and versions of a slot.
func (v *View) Slot(slot uint16) Slot { return v.slots.slot(slot) }

// NodeNumber returns the number that OwnerNumber and ReplicaNumber use for a node in this view. It
// returns 0 if the slot table does not contain the node.
func (v *View) NodeNumber(id string) uint16 { return v.slots.number(id) }

// OwnerNumber returns the NodeNumber of a slot's owner (0 if there is none) and the slot version.
// It does not allocate.
func (v *View) OwnerNumber(slot uint16) (number uint16, version uint64) {
	return v.slots.owners[slot], v.slots.versions[slot]
}

// OwnersIndex returns the Raft log index of the last change of a slot's owner.
func (v *View) OwnersIndex() uint64 { return slices.Max(v.slots.versions[:]) }

// ReplicaNumber returns the NodeNumber of a slot's replica, or 0 if there is none. It does not
// allocate.
func (v *View) ReplicaNumber(slot uint16) uint16 { return v.slots.replicas[slot] }

// SameSlots reports whether both views share one slot table, which implies that no slot changed.
func (v *View) SameSlots(other *View) bool { return v.slots == other.slots }

// Owned returns the number of slots that a node owns.
func (v *View) Owned(id string) int { return v.slots.owned(id) }

// Followers counts the slots that a node owns, grouped by the id of their replica. Slots without a
// replica have the key "".
func (v *View) Followers(id string) map[string]int {
	t := v.slots
	number := t.number(id)
	if number == noNode {
		return nil
	}
	counts := make([]int, len(t.nodes)+1)
	for slot, owner := range t.owners {
		if owner == number {
			counts[t.replicas[slot]]++
		}
	}
	all := map[string]int{}
	for replica, n := range counts {
		if n > 0 {
			all[t.nodeID(uint16(replica))] = n
		}
	}
	return all
}

// Range is an inclusive range of slots.
type Range struct{ First, Last uint16 }

// Assign is the command that gives unowned slots to a member that is up. It skips owned slots.
type Assign struct {
	Owner string // node id
	Slots []Range
}

func (Assign) kind() Type { return typeAssign }
func (c Assign) append(b []byte) []byte {
	return wire.AppendList(appendText(b, c.Owner), c.Slots, func(b []byte, r Range) []byte {
		return appendNumber(appendNumber(b, uint64(r.First)), uint64(r.Last))
	})
}

func readAssign(d *decoder) Assign {
	return Assign{readID(d), wire.ReadList(d, func(d *decoder) Range { return Range{readSlot(d), readSlot(d)} })}
}

func readSlot(d *decoder) uint16 {
	n := d.Uvarint()
	if n >= Slots {
		d.Fail(fmt.Errorf("slot %d does not exist", n))
		return 0
	}
	return uint16(n)
}

func (c Assign) apply(s *state, index uint64) Result {
	if m, ok := s.members[c.Owner]; !ok || m.Epoch == 0 {
		return refuse("node %s is not a member, or is down", c.Owner)
	}
	assigned := 0
	slots := s.mutableSlots()
	for _, r := range c.Slots {
		for slot := int(r.First); slot <= int(r.Last); slot++ {
			if slots.owners[slot] == noNode {
				slots.set(uint16(slot), slots.slot(uint16(slot)).Assigned(c.Owner, index))
				assigned++
			}
		}
	}
	return Result{Version: index, Existed: assigned > 0}
}

// Witness is a voter that has fenced a failed node: it no longer supports that node's lease (right
// to serve slots) under the node's current registration. Epoch is the Raft log index of the voter's
// own registration at the time of fencing.
type Witness struct {
	ID    string
	Epoch uint64
}

// TakeOver is the command that marks a node as down and spreads its slots over the targets that are
// up. If no target is up, the slots become unowned.
type TakeOver struct {
	Node      string // id of the failed node
	Epoch     uint64
	Targets   []string // ids of the possible new owners, in order of preference
	Witnesses []Witness
	Forced    bool // an operator asserts that the node is off, so no voter must confirm it
}

func (TakeOver) kind() Type { return typeTakeOver }
func (c TakeOver) append(b []byte) []byte {
	b = appendNumber(appendText(b, c.Node), c.Epoch)
	b = wire.AppendList(b, c.Targets, appendText)
	b = wire.AppendList(b, c.Witnesses, func(b []byte, w Witness) []byte { return appendNumber(appendText(b, w.ID), w.Epoch) })
	return wire.AppendBool(b, c.Forced)
}

func readTakeOver(d *decoder) TakeOver {
	c := TakeOver{Node: readID(d), Epoch: d.Uvarint(), Targets: wire.ReadList(d, readID)}
	c.Witnesses = wire.ReadList(d, func(d *decoder) Witness { return Witness{readID(d), d.Uvarint()} })
	c.Forced = d.bool()
	return c
}

// apply executes the takeover only if the failed node still has the given epoch (the Raft log index
// of its registration). Unless the takeover is forced, a majority of the current voters must also
// have fenced the node, that is, stopped renewing its right to serve slots. A voter counts only if
// its own epoch has not changed since.
func (c TakeOver) apply(s *state, index uint64) Result {
	m, ok := s.members[c.Node]
	if !ok || m.Epoch == 0 || m.Epoch != c.Epoch {
		return refuse("node %s does not have epoch %d", c.Node, c.Epoch)
	}
	witnesses := map[string]bool{}
	for _, w := range c.Witnesses {
		if s.Votes(w.ID) && w.Epoch != 0 && s.members[w.ID].Epoch == w.Epoch {
			witnesses[w.ID] = true
		}
	}
	if need := len(s.Voters)/2 + 1; len(witnesses) < need && !c.Forced {
		return refuse("%d of the voters fenced the node, %d required", len(witnesses), need)
	}
	m.Epoch = 0
	s.mutableMembers()[m.ID] = m
	var targets []string
	for _, id := range c.Targets {
		if t, ok := s.members[id]; ok && t.Epoch != 0 && !slices.Contains(targets, id) {
			targets = append(targets, id)
		}
	}
	s.reassignSlots(c.Node, targets, index)
	return Result{Version: index}
}

// reassignSlots gives each slot of a failed node to the slot's replica, if the replica is among the
// possible new owners (targets). It distributes the remaining slots so that the targets own as
// equal a number as possible. Without targets, the slots become unowned.
func (s *state) reassignSlots(from string, targets []string, index uint64) {
	if s.slots.owned(from) == 0 {
		return
	}
	s.openGaps(from, index)
	slots := s.mutableSlots()
	number := slots.number(from)
	owned := make([]int, len(targets))
	for i, id := range targets {
		owned[i] = slots.owned(id)
	}
	var rest []uint16
	for slot := range uint16(Slots) {
		if slots.owners[slot] != number {
			continue
		}
		previous := slots.slot(slot)
		to := slices.Index(targets, previous.Replica)
		if to < 0 {
			rest = append(rest, slot)
			continue
		}
		owned[to]++
		slots.set(slot, previous.TakenOver(targets[to], index))
	}
	if len(targets) == 0 {
		targets, owned = []string{""}, []int{0}
	}
	for i, piece := range Cut(rest, owned) {
		for _, slot := range piece {
			slots.set(slot, slots.slot(slot).TakenOver(targets[i], index))
		}
	}
}

// Cut divides slots among nodes, where node i already owns owned[i] slots and receives pieces[i].
// Nodes with the fewest slots are filled first, and ties go to the lower index. Each piece is a
// contiguous part of slots, because clients receive the slot map as ranges. Without nodes, Cut
// returns nil.
func Cut(slots []uint16, owned []int) (pieces [][]uint16) {
	if len(owned) == 0 {
		return nil
	}
	totals := slices.Clone(owned)
	for range slots {
		totals[slices.Index(totals, slices.Min(totals))]++
	}
	for i := range owned {
		n := totals[i] - owned[i]
		pieces = append(pieces, slots[:n])
		slots = slots[n:]
	}
	return pieces
}

// SlotVersion names a slot and the slot version that a command expects it to have.
type SlotVersion = struct {
	Slot    uint16
	Version uint64
}

// Move is the command that completes a handover. It makes a node the owner of slots after the node
// has received their buckets.
type Move struct {
	From      string // node id of the current owner
	FromEpoch uint64
	To        string // node id of the new owner
	ToEpoch   uint64
	Slots     []SlotVersion
}

func (Move) kind() Type { return typeMove }
func (c Move) append(b []byte) []byte {
	b = appendNumber(appendText(b, c.From), c.FromEpoch)
	b = appendNumber(appendText(b, c.To), c.ToEpoch)
	return appendSlots(b, c.Slots)
}

func readMove(d *decoder) Move {
	return Move{From: readID(d), FromEpoch: d.Uvarint(), To: readID(d), ToEpoch: d.Uvarint(), Slots: readSlots(d)}
}

func appendSlots(b []byte, all []SlotVersion) []byte {
	return wire.AppendList(b, all, func(b []byte, s SlotVersion) []byte {
		return appendNumber(appendNumber(b, uint64(s.Slot)), s.Version)
	})
}

func readSlots(d *decoder) []SlotVersion {
	return wire.ReadList(d, func(d *decoder) SlotVersion { return SlotVersion{readSlot(d), d.Uvarint()} })
}

// apply moves all listed slots, or none if any check fails.
func (c Move) apply(s *state, index uint64) Result {
	if err := s.checkOwner(c.To, c.ToEpoch); err != nil {
		return refuse("%v", err)
	}
	return s.changeOwner(c.From, c.FromEpoch, c.To, c.Slots, index)
}

// AbortMove is the command that cancels a handover. The owner keeps the slots under new slot
// versions, so that a delayed Move is refused.
type AbortMove struct {
	From      string // node id of the current owner
	FromEpoch uint64
	Slots     []SlotVersion
}

func (AbortMove) kind() Type { return typeAbortMove }
func (c AbortMove) append(b []byte) []byte {
	return appendSlots(appendNumber(appendText(b, c.From), c.FromEpoch), c.Slots)
}

func readAbortMove(d *decoder) AbortMove {
	return AbortMove{From: readID(d), FromEpoch: d.Uvarint(), Slots: readSlots(d)}
}

func (c AbortMove) apply(s *state, index uint64) Result {
	return s.changeOwner(c.From, c.FromEpoch, c.From, c.Slots, index)
}

// changeOwner transfers slots from one node to another. It changes nothing unless the old owner
// still has the given epoch (the Raft log index of its registration) and owns every slot at the
// listed version.
func (s *state) changeOwner(from string, epoch uint64, to string, all []SlotVersion, index uint64) Result {
	if err := s.checkOwner(from, epoch, all...); err != nil {
		return refuse("%v", err)
	}
	slots := s.mutableSlots()
	for _, sv := range all {
		slots.set(sv.Slot, slots.slot(sv.Slot).Moved(to, index))
	}
	return Result{Version: index}
}

// checkOwner returns an error unless the node has the given epoch (the Raft log index of its
// registration) and owns every slot at the listed version.
func (s *state) checkOwner(id string, epoch uint64, all ...SlotVersion) error {
	if m := s.members[id]; m.Epoch == 0 || m.Epoch != epoch {
		return fmt.Errorf("node %s does not have epoch %d", id, epoch)
	}
	for _, sv := range all {
		if current := s.slots.slot(sv.Slot); current.Owner != id || current.Version != sv.Version {
			return fmt.Errorf("slot %d is not owned by node %s at slot version %d", sv.Slot, id, sv.Version)
		}
	}
	return nil
}

// SetReplica is the command that records a node as the replica of slots, after the node has
// received their buckets. The slot versions do not change, because the owner stays the same.
type SetReplica struct {
	Owner        string // node id
	OwnerEpoch   uint64
	Replica      string // node id
	ReplicaEpoch uint64
	Slots        []SlotVersion
}

func (SetReplica) kind() Type { return typeSetReplica }
func (c SetReplica) append(b []byte) []byte {
	b = appendNumber(appendText(b, c.Owner), c.OwnerEpoch)
	b = appendNumber(appendText(b, c.Replica), c.ReplicaEpoch)
	return appendSlots(b, c.Slots)
}

func readSetReplica(d *decoder) SetReplica {
	return SetReplica{
		Owner: readID(d), OwnerEpoch: d.Uvarint(),
		Replica: readID(d), ReplicaEpoch: d.Uvarint(), Slots: readSlots(d),
	}
}

// apply sets the replica of all listed slots, or of none if any check fails.
func (c SetReplica) apply(s *state, index uint64) Result {
	if c.Replica == c.Owner {
		return refuse("node %s cannot be its own replica", c.Owner)
	}
	if err := cmp.Or(s.checkOwner(c.Replica, c.ReplicaEpoch), s.checkOwner(c.Owner, c.OwnerEpoch, c.Slots...)); err != nil {
		return refuse("%v", err)
	}
	slots := s.mutableSlots()
	replica := slots.add(c.Replica)
	for _, sv := range c.Slots {
		slots.replicas[sv.Slot] = replica
	}
	return Result{Version: index}
}

// ChangedSlots yields, in ascending order, the slots whose Slot, Gaps or owner's epoch differ between
// the two views. It may yield others too. If before is nil, it yields all slots.
func (v *View) ChangedSlots(before *View) iter.Seq[uint16] {
	changed := func(uint16) bool { return true }
	if before != nil {
		changed = v.changedSince(before)
	}
	return func(yield func(uint16) bool) {
		for slot := range uint16(Slots) {
			if changed(slot) && !yield(slot) {
				return
			}
		}
	}
}

func (v *View) changedSince(before *View) func(slot uint16) bool {
	newEpoch := make([]bool, len(v.slots.nodes)+1) // by node number
	for i, id := range v.slots.nodes {
		newEpoch[i+1] = v.members[id].Epoch != before.members[id].Epoch
	}
	sharedGaps := reflect.ValueOf(v.gaps.bySlot).UnsafePointer() == reflect.ValueOf(before.gaps.bySlot).UnsafePointer()
	return func(slot uint16) bool {
		if newEpoch[v.slots.owners[slot]] || v.Slot(slot) != before.Slot(slot) {
			return true
		}
		return !sharedGaps && !v.Gaps(slot).sameList(before.Gaps(slot))
	}
}

// sameList reports whether both values have the same list in memory. They are equal then, because Gaps is immutable.
func (g Gaps) sameList(other Gaps) bool {
	return len(g.list) == len(other.list) && (len(g.list) == 0 || &g.list[0] == &other.list[0])
}
