package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// newSlotsMachine returns a machine with the registered voters 1 to n.
func newSlotsMachine(t *testing.T, n int) *machine {
	t.Helper()
	m := newMachine(t)
	var c raft.Configuration
	for i := 1; i <= n; i++ {
		m.register(i)
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(nodeID(i))})
	}
	m.index++
	m.StoreConfiguration(m.index, c)
	return m
}

func (m *machine) register(i int) {
	m.tb.Helper()
	m.must(Register{Member{ID: nodeID(i), Name: fmt.Sprintf("n%d", i), Nonce: uint64(i), Count: 1, Level: firstLevel, Lease: 1e9}})
}

func (m *machine) epoch(i int) uint64 {
	member, _ := m.View().Member(nodeID(i))
	return member.Epoch
}

func (m *machine) witnesses(all ...int) (list []Witness) {
	for _, i := range all {
		list = append(list, Witness{nodeID(i), m.epoch(i)})
	}
	return list
}

// expectRefusal checks that the FSM refuses a command with the given reason and changes no slot.
func (m *machine) expectRefusal(c Command, reason string) {
	m.tb.Helper()
	before := m.View().slots
	if r := m.do(c); r.Refusal != refusedReason || !strings.Contains(r.Reason, reason) {
		m.tb.Errorf("%+v: %+v, want a refusal with %q", c, r, reason)
	}
	if m.View().slots != before {
		m.tb.Errorf("%+v was refused and changed slots", c)
	}
}

func TestAssign(t *testing.T) {
	m := newSlotsMachine(t, 3)
	first := m.must(Assign{nodeID(1), []Range{{0, 99}, {16383, 16383}}}).Version
	second := m.must(Assign{nodeID(2), []Range{{50, 199}}}).Version
	v := m.View()
	for slot, want := range map[uint16]Slot{
		0: {Owner: nodeID(1), Version: first}, 99: {Owner: nodeID(1), Version: first}, 100: {Owner: nodeID(2), Version: second}, 199: {Owner: nodeID(2), Version: second}, 200: {}, 16383: {Owner: nodeID(1), Version: first},
	} {
		if got := v.Slot(slot); got != want {
			t.Errorf("slot %d: %+v, want %+v", slot, got, want)
		}
	}
	if v.Owned(nodeID(1)) != 101 || v.Owned(nodeID(2)) != 100 || v.Owned(nodeID(3)) != 0 {
		t.Error("wrong numbers of owned slots")
	}
	m.expectRefusal(Assign{nodeID(9), []Range{{200, 200}}}, "is not a member")
	m.expectRefusal(nodeRemove{nodeID(1)}, "is a voter")
}

// A takeover must name the failed node's current epoch (the Raft log index of its registration). A
// majority of the current voters must have stopped renewing the node's right to serve slots, each
// under the voter's current epoch.
func TestTakeOver(t *testing.T) {
	m := newSlotsMachine(t, 3)
	m.must(Assign{nodeID(1), []Range{{0, 16383}}})
	targets := []string{nodeID(1), nodeID(2), nodeID(3), nodeID(2)}
	one, epoch := m.witnesses(2), m.epoch(1)
	m.expectRefusal(TakeOver{nodeID(1), epoch, targets, one, false}, "1 of the voters fenced the node, 2 required")
	m.expectRefusal(TakeOver{nodeID(1), epoch, targets, append(one, one...), false}, "1 of the voters")
	m.expectRefusal(TakeOver{nodeID(1), epoch + 1, targets, m.witnesses(2, 3), false}, "does not have epoch")
	stale := m.witnesses(2, 3)
	m.register(3)
	m.expectRefusal(TakeOver{nodeID(1), epoch, targets, stale, false}, "1 of the voters")
	version := m.must(TakeOver{nodeID(1), epoch, targets, m.witnesses(2, 3), false}).Version
	if v := m.View(); v.Owned(nodeID(2)) != 8192 || v.Owned(nodeID(3)) != 8192 || v.Slot(7).Version != version || m.epoch(1) != 0 {
		t.Errorf("%d and %d slots", v.Owned(nodeID(2)), v.Owned(nodeID(3)))
	}
	m.expectRefusal(TakeOver{nodeID(1), epoch, targets, m.witnesses(2, 3), false}, "does not have epoch")
	// A takeover without targets leaves the slots unowned.
	m.must(TakeOver{nodeID(2), m.epoch(2), nil, nil, true})
	if v := m.View(); v.Owned(nodeID(2)) != 0 || v.Owned(nodeID(3)) != 8192 {
		t.Error("wrong slot owners after a takeover without targets")
	}
	m.register(1)
	m.must(Assign{nodeID(1), []Range{{0, 16383}}})
	if n := m.View().Owned(nodeID(1)); n != 8192 {
		t.Errorf("%d slots were unowned, want 8192", n)
	}
}

func TestMove(t *testing.T) {
	m := newSlotsMachine(t, 3)
	version := m.must(Assign{nodeID(1), []Range{{0, 9}}}).Version
	slots := []SlotVersion{{3, version}, {4, version}}
	move := Move{nodeID(1), m.epoch(1), nodeID(2), m.epoch(2), slots}
	wrong := move
	wrong.Slots = []SlotVersion{{3, version}, {4, version + 1}}
	m.expectRefusal(wrong, "slot 4 is not owned by node")
	wrong = move
	wrong.ToEpoch++
	m.expectRefusal(wrong, "does not have epoch")
	wrong = move
	wrong.FromEpoch++
	m.expectRefusal(wrong, "does not have epoch")
	aborted := m.must(AbortMove{nodeID(1), m.epoch(1), slots}).Version
	if got := m.View().Slot(3); got != (Slot{Owner: nodeID(1), Version: aborted}) {
		t.Errorf("%+v", got)
	}
	// A Move that arrives after AbortMove is refused, because the abort changed the slot versions.
	m.expectRefusal(move, "slot 3 is not owned by node")
	move.Slots = []SlotVersion{{3, aborted}, {4, aborted}}
	moved := m.must(move).Version
	if got := m.View().Slot(4); got != (Slot{Owner: nodeID(2), Version: moved, Counts: aborted}) || m.View().Slot(5).Owner != nodeID(1) {
		t.Errorf("%+v", got)
	}
	m.expectRefusal(AbortMove{nodeID(1), m.epoch(1), slots}, "is not owned by node")
}

// An owner may use buckets that it received in a handover, and its own buckets after an aborted
// handover. It must not use buckets if another node has served the slot since.
func TestUsableDataVersions(t *testing.T) {
	m := newSlotsMachine(t, 3)
	slot := func() Slot { return m.View().Slot(3) }
	slots := func() []SlotVersion { return []SlotVersion{{3, slot().Version}} }
	first := m.must(Assign{nodeID(1), []Range{{3, 3}}}).Version
	second := m.must(AbortMove{nodeID(1), m.epoch(1), slots()}).Version
	third := m.must(AbortMove{nodeID(1), m.epoch(1), slots()}).Version
	// A slot's first owner may use buckets of any slot version. Version 1,000,000 simulates another
	// cluster's backup.
	for _, dataVersion := range []uint64{0, first, second, third, 1_000_000} {
		if !slot().GoesOn(dataVersion) {
			t.Errorf("%+v: GoesOn(%d) = false", slot(), dataVersion)
		}
	}
	moved := m.must(Move{nodeID(1), m.epoch(1), nodeID(2), m.epoch(2), slots()}).Version
	for dataVersion, want := range map[uint64]bool{0: false, second: false, third: true, moved: true, moved + 1: false, Lost: false} {
		if slot().GoesOn(dataVersion) != want {
			t.Errorf("%+v: GoesOn(%d) = %t", slot(), dataVersion, !want)
		}
	}
	taken := m.must(TakeOver{nodeID(2), m.epoch(2), []string{nodeID(1)}, nil, true}).Version
	aborted := m.must(AbortMove{nodeID(1), m.epoch(1), slots()}).Version
	for dataVersion, want := range map[uint64]bool{0: false, third: false, moved: false, taken: true, aborted: true} {
		if slot().GoesOn(dataVersion) != want {
			t.Errorf("%+v: GoesOn(%d) = %t", slot(), dataVersion, !want)
		}
	}
}

// A Raft snapshot preserves the ownership of every slot.
func TestSnapshotPreservesSlots(t *testing.T) {
	m := newSlotsMachine(t, 3)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		first := uint16(rng.IntN(Slots))
		m.do(Assign{nodeID(rng.IntN(3) + 1), []Range{{first, min(first+uint16(rng.IntN(300)), Slots-1)}}})
	}
	view := restored(t, m.bytes(), m.index).View()
	for slot := range uint16(Slots) {
		if got, want := view.Slot(slot), m.View().Slot(slot); got != want {
			t.Fatalf("slot %d: %+v, want %+v", slot, got, want)
		}
	}
}
