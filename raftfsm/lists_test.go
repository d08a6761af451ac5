package raftfsm

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// scattered returns the addresses with the numbers from first to before end.
func scattered(first, end uint32) *rangeset.Set {
	var all []rangeset.Range
	for i := first; i < end; i++ {
		addr := netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, i*2654435761)))
		all = append(all, rangeset.Of(netip.PrefixFrom(addr, 32)))
	}
	return rangeset.NewList(all).Set()
}

// loadList returns the change that gives the blocks a and b the ranges, or without any deletes them.
func loadList(t *testing.T, v *View, ranges *rangeset.Set, expires int64) listChange {
	t.Helper()
	var changes []policy.Change
	for _, p := range []policy.Policy{{Name: "b"}, {Name: "a", Attrs: []policy.Attr{{Name: "address"}}}} {
		change := policy.Change{Name: p.Name, Old: v.Policies.Get(p.Name)}
		if p.Block, p.Expires = true, expires; ranges != nil {
			var err error
			change.New, err = policy.Compile(*p.WithRanges(ranges), bounds())
			must(t, err)
		}
		changes = append(changes, change)
	}
	return ChangeList(changes).(listChange)
}

func expectList(t *testing.T, v *View, want *rangeset.Set) {
	t.Helper()
	for _, name := range []string{"a", "b"} {
		if r := v.Policies.Get(name); (r == nil) != (want == nil) || r != nil && !r.Equal(r.WithRanges(want)) {
			t.Fatalf("policy %s does not have %s", name, want)
		}
	}
}

func TestRefreshCostsWhatHasChanged(t *testing.T) {
	const changed = 100
	m, gateway := newMachine(t), NewFollower("g")
	m.must(byAda(loadList(t, m.View(), scattered(0, policy.MaxPacked), 0)))
	syncFollower(t, m, gateway)
	saved := len(m.bytes())
	next := scattered(changed, policy.MaxPacked+changed)
	refresh := byAda(loadList(t, m.View(), next, 0))
	if n := testing.AllocsPerRun(1, func() { refresh.apply(m.View().state(), m.index+1) }); n > 5000 {
		t.Errorf("%v allocations", n)
	}
	m.must(refresh)
	for what, size := range map[string]int{
		"the entry":             len(Encode(requestID(1), refresh)),
		"the gateway's update":  syncFollower(t, m, gateway),
		"the snapshot's growth": len(m.bytes()) - saved,
	} {
		if size > 30*changed {
			t.Errorf("%s has %d bytes", what, size)
		}
	}
	if result := m.do(refresh); result.Refusal != refusedVersion {
		t.Errorf("a change of the former list: %+v", result)
	}
	expectList(t, m.View(), next)
	expectList(t, gateway.View(), next)
}

func TestUndoOfLists(t *testing.T) {
	versions := []*rangeset.Set{
		nil, scattered(0, 2000), scattered(5, 2020), scattered(0, 3000), scattered(0, 9), scattered(7, 1500), nil,
	}
	m := newMachine(t)
	for last := 1; last < len(versions); last++ {
		m.must(byAda(loadList(t, m.View(), versions[last], 0)))
		for id := 1; id <= last; id++ {
			other := restored(t, m.bytes(), m.index)
			back, plan := other.reverse(uint64(id))
			if (plan.Conflicts == nil) != (id == last || versions[id-1] == versions[last]) {
				t.Errorf("change %d of %d has the conflicts %q", id, last, plan.Conflicts)
			}
			undone := other.must(byAda(back)).Version
			expectList(t, other.View(), versions[id-1])
			again, _ := other.reverse(undone)
			other.must(byAda(again))
			expectList(t, other.View(), versions[last])
		}
	}
	if lines := strings.Join(historyLines(m.View()), "\n"); !strings.Contains(lines, "and 12 more, no 0.0.0.0 ") {
		t.Errorf("the history has\n%s", lines)
	}
	refresh, _ := m.View().History().Log.Get(2)
	for e := range refresh.Edits() {
		if e.Concerns("0.0.0.0") != (e.Name == "b") || e.Concerns("0.0.0.1") {
			t.Errorf("%s concerns the wrong clients", e.Key)
		}
	}
}

func TestUndoOfAShortenedListThatHasEnded(t *testing.T) {
	m := newMachine(t)
	m.must(byAda(loadList(t, m.View(), scattered(0, 2000), 0)))
	m.must(byAda(loadList(t, m.View(), scattered(1, 2001), changeTime+1e9)))
	m.must(PolicyDelete{Name: "a"}) // b has ended too, but is not deleted yet
	back, _ := m.reverse(2)
	m.must(byAda(back))
	expectList(t, m.View(), scattered(0, 2000))
}

func TestLongListSurvivesASnapshot(t *testing.T) {
	m := newMachine(t)
	m.must(byAda(loadList(t, m.View(), scattered(0, policy.MaxCombinations+1), 0)))
	if !bytes.Equal(restored(t, m.bytes(), m.index).bytes(), m.bytes()) {
		t.Error("a snapshot changes the state")
	}
}

func TestSmallChangeOfALongListHasMoreTime(t *testing.T) {
	m := newMachine(t)
	m.must(byAda(loadList(t, m.View(), scattered(0, 5000), 0)))
	back := undo{edits: []history.Edit{{Key: history.Key{Kind: history.Policy, Name: "b"}}}}
	for _, c := range []userChange{loadList(t, m.View(), scattered(1, 5001), 0), back, PolicyDelete{Name: "a"}} {
		if got := m.View().timeForLists(byAda(c)); got != 100*time.Millisecond {
			t.Errorf("%T gets %v more", c, got)
		}
	}
	if got := m.View().timeForLists(byAda(PolicyDelete{Name: "other"})); got != 0 {
		t.Errorf("another policy gets %v more", got)
	}
}

// A policy file may change several packed lists at once.
func TestChangeOfDifferentLists(t *testing.T) {
	m := newMachine(t)
	for round := range uint32(2) {
		lists := map[string]*rangeset.Set{"a": scattered(round, 2000), "b": scattered(5000, 7000+round)}
		var changes []policy.Change
		for name, ranges := range lists {
			r, err := policy.Compile(*(&policy.Policy{Name: name, Block: true}).WithRanges(ranges), bounds())
			must(t, err)
			changes = append(changes, policy.Change{Name: name, Old: m.View().Policies.Get(name), New: r})
		}
		m.must(byAda(ChangeList(changes).(listChange)))
		for _, c := range changes {
			if !m.View().Policies.Get(c.Name).Equal(&c.New.Policy) {
				t.Errorf("round %d: policy %s does not have %s", round, c.Name, lists[c.Name])
			}
		}
	}
}
