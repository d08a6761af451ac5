package raftfsm

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// newGapMachine returns four members, after node 2 has taken over slot 5 as the replica of node 1.
func newGapMachine(t *testing.T) (m *machine, before uint64) {
	t.Helper()
	m = newMachine(t)
	for i := 1; i <= 4; i++ {
		m.must(Register{Member{ID: nodeID(i), Name: fmt.Sprint("n", i), Level: gapLevel}})
	}
	m.must(SetZone{nodeID(1), "a"})
	before = m.must(Assign{nodeID(1), []Range{{5, 5}}}).Version
	m.must(m.setReplicaCommand(1, 2, SlotVersion{5, before}))
	m.forceTakeOver(1, 2)
	return m, before
}

func (m *machine) forceTakeOver(from, to int) {
	m.must(TakeOver{Node: nodeID(from), Epoch: m.epoch(from), Targets: []string{nodeID(to)}, Forced: true})
}

func (m *machine) returnCopy(node int, s Stamp) Gaps {
	m.must(CopiesReturned{nodeID(node), []SlotVersion{{5, m.View().Slot(5).Version}}, []Stamp{s}})
	return m.View().Gaps(5)
}

func TestGapsNeedOnlyNewerCopies(t *testing.T) {
	m, before := newGapMachine(t)
	older, promoted := Stamp{before, 8}, Stamp{before, 9}
	if g := m.View().Gaps(5); !g.LackCopy() || !g.Need(older, Stamp{}) || g.Need(older, promoted) {
		t.Errorf("after the takeover: %+v", g)
	}
	if g := m.returnCopy(2, promoted); g.LackCopy() || g.Awaits(nodeID(2)) || g.Need(older, Stamp{}) || !g.Need(promoted, Stamp{}) {
		t.Errorf("after the replica's report: %+v", g)
	}
	m.must(CopiesReturned{nodeID(1), []SlotVersion{{5, before}}, []Stamp{older}}) // too late
	m.forceTakeOver(2, 3)
	if g := m.View().Gaps(5); !g.Awaits(nodeID(1)) || !g.Need(older, Stamp{}) {
		t.Errorf("after the loss of the newer copy: %+v", g)
	}
	if g := m.returnCopy(1, older); len(g.Versions()) != 2 {
		t.Errorf("node 2 may have bases for the first gap, but the slot has %+v", g)
	}
	m.must(nodeRemove{nodeID(2)})
	if slots, node := m.View().GivenUp(); slots != 1 || node != "n2" || m.View().Gaps(5).Versions() != nil {
		t.Errorf("%d slots of %q were given up, and %+v remain", slots, node, m.View().Gaps(5))
	}
}

// Each node returns only after the next has failed, while node 1 stays away.
func TestGapsStayFew(t *testing.T) {
	m, before := newGapMachine(t)
	for i := range 3 * maxGaps {
		from, to, back := 2+i%3, 2+(i+1)%3, 2+(i+2)%3
		m.forceTakeOver(from, to)
		m.must(Register{m.View().members[nodeID(back)]})
		if g := m.returnCopy(back, Stamp{before, 1}); len(g.list) > maxGaps || !g.Awaits(nodeID(1)) || !slices.IsSorted(g.Versions()) {
			t.Fatalf("%+v", g)
		}
	}
}

func TestGoldenGaps(t *testing.T) {
	m, before := newGapMachine(t)
	want := m.returnCopy(2, Stamp{before, 9})
	if v := checkGoldenSnapshot(t, m, "gaps"); !reflect.DeepEqual(v.Gaps(5), want) || v.Zone(nodeID(1)) != "a" {
		t.Errorf("the gaps are %+v, and the zones %v", v.Gaps(5), v.zones)
	}
}
