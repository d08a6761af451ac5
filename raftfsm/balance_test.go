package raftfsm

import (
	"fmt"
	"testing"
)

// Rebalancing resumes at the next member change after a manual move, but only on request after an
// operator's pause. Raft snapshots preserve the mode.
func TestSetBalance(t *testing.T) {
	m := newSlotsMachine(t, 2)
	expect := func(want Balance) {
		t.Helper()
		if got := m.View().Balance; got != want {
			t.Errorf("%d, want %d", got, want)
		}
		if got := restored(t, m.bytes(), m.index).View().Balance; got != want {
			t.Errorf("restored: %d, want %d", got, want)
		}
	}
	m.must(SetBalance{BalanceRests})
	expect(BalanceRests)
	m.register(3)
	expect(BalanceOn)
	m.must(SetBalance{BalancePaused})
	m.must(SetBalance{BalanceRests})
	m.register(4)
	expect(BalancePaused)
	m.must(SetBalance{BalanceOn})
	expect(BalanceOn)
}

// newHomeMachine returns four members, of which node 2 is the home. It shares a zone with node 1.
func newHomeMachine(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t)
	for i := 1; i <= 4; i++ {
		m.must(Register{Member{ID: nodeID(i), Name: fmt.Sprint("n", i), Level: homeLevel}})
	}
	m.must(SetZone{nodeID(1), "a"})
	m.must(SetZone{nodeID(2), "a"})
	m.must(SetHome{nodeID(2), true})
	return m
}

func TestGoldenHome(t *testing.T) {
	if v := checkGoldenSnapshot(t, newHomeMachine(t), "home"); v.Home != nodeID(2) || v.Heir() != nodeID(3) {
		t.Errorf("the home is %s, and its heir %s", v.Home, v.Heir())
	}
}

func TestWhatChangesTheHome(t *testing.T) {
	drain := func(i int) Command { return NodeDrain{nodeID(i), true, false} }
	for name, test := range map[string]struct {
		commands []Command
		home     string
	}{
		"a stop":             {[]Command{NodeDrain{nodeID(2), false, true}}, nodeID(3)},
		"a takeover":         {[]Command{TakeOver{Node: nodeID(2), Epoch: 2, Forced: true}}, nodeID(3)},
		"only its own zone":  {[]Command{SetSlow{nodeID(3), true}, drain(4), drain(2)}, nodeID(1)},
		"a former home":      {[]Command{SetHome{nodeID(4), true}, SetHome{nodeID(2), false}}, nodeID(4)},
		"a drained claimant": {[]Command{drain(4), SetHome{nodeID(4), true}}, nodeID(2)},
		"ON":                 {[]Command{SetBalance{BalanceOn}}, nodeID(2)},
		"OFF":                {[]Command{SetBalance{BalancePaused}, SetHome{nodeID(2), true}}, ""},
		"a manual move":      {[]Command{SetBalance{BalanceRests}}, ""},
		"EVEN, and a move": {
			[]Command{SetBalance{BalanceEven}, SetBalance{BalanceRests}, drain(4), SetHome{nodeID(2), true}}, "",
		},
	} {
		m := newHomeMachine(t)
		for _, c := range test.commands {
			m.do(c)
			m = restored(t, m.bytes(), m.index)
		}
		if got := m.View().Home; got != test.home {
			t.Errorf("after %s, the home is %q, want %q", name, got, test.home)
		}
	}
}

// Release 0.8.0 cannot read the section.
func TestOldGatewayGetsNoHome(t *testing.T) {
	for level, want := range map[uint64]string{homeLevel - 1: "", homeLevel: nodeID(2)} {
		f := NewFollower(nodeID(9))
		if syncAtLevel(t, newHomeMachine(t), f, level); f.View().Home != want {
			t.Errorf("at level %d, the home is %q", level, f.View().Home)
		}
	}
}

func TestHomeNeedsNewMembers(t *testing.T) {
	m := newMachine(t)
	m.must(Register{Member{ID: nodeID(1), Name: "n1", Level: homeLevel - 1}})
	for _, c := range []Command{SetHome{nodeID(1), true}, SetBalance{BalanceEven}} {
		if m.do(c).Refusal == notRefused || m.View().AllowsHome() {
			t.Errorf("%+v is allowed", c)
		}
	}
}
