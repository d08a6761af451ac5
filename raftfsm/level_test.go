package raftfsm

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

func registerAt(level uint64) Register {
	return Register{Member{ID: nodeID(1), Name: "other", Level: level, Lease: 1}}
}

// reservationCommands returns one command of each type that can need ReservationLevel.
func reservationCommands(t *testing.T) []Command {
	t.Helper()
	plain := rule(t, "a", `"limit": 1, "window": "1s", "tier": "a"`)
	streams := rule(t, "streams", `"limit": 1, "window": "1s", "algo": "concurrency"`)
	return []Command{UseLevel{ReservationLevel}, PolicySet{Rule: streams}, PolicyReplace{Rules: []*policy.Rule{plain, streams}}}
}

func TestOldMembersAndReservationsExcludeEachOther(t *testing.T) {
	for _, c := range reservationCommands(t) {
		m := newMachine(t)
		m.must(registerAt(Level))
		if r := m.do(c); !strings.Contains(r.Reason, "node other is too old") || m.View().Policies.Len() != 0 {
			t.Errorf("%T with an old member: %+v", c, r)
		}
		for _, level := range []uint64{MaxLevel, Level, MaxLevel} {
			m.must(registerAt(level))
		}
		m.must(c)
		if r := restored(t, m.bytes(), m.index).do(registerAt(Level)); r.Refusal == Done {
			t.Errorf("an old node registered after %T", c)
		}
	}
}

// The leader appends no Raft log entry that a member of an old release cannot decode, because that
// member would halt. This holds even if the proposing node does not know the member, or the member
// registers at the same time.
func TestLeaderProtectsOldMembers(t *testing.T) {
	n := newNetwork(t).bootstrap(1)[0]
	serve := func(id uint64, c Command) bool {
		r, err := n.apply(t.Context(), Encode(requestID(id), c))
		return err == nil && r.Refusal == Done
	}
	checkLog := func() {
		t.Helper()
		entries, _ := n.fsm.entriesAfter(n.Epoch())
		for _, e := range entries {
			if e.level > Level {
				t.Fatalf("entry %d has level %d", e.index, e.level)
			}
		}
	}
	serve(1, registerAt(Level))
	for _, c := range reservationCommands(t) {
		serve(2, c)
		checkLog()
	}
	for id := uint64(3); id < 60; id += 3 {
		serve(id, registerAt(MaxLevel))
		var used bool
		var wg sync.WaitGroup
		wg.Go(func() { used = serve(id+1, UseLevel{ReservationLevel}) })
		registered := serve(id+2, registerAt(Level))
		if wg.Wait(); used == registered {
			t.Fatalf("used: %t, registered: %t; want exactly one", used, registered)
		}
		if used {
			return
		}
		checkLog()
	}
}

func TestOldGateway(t *testing.T) {
	m, f := newMachine(t), NewFollower(nodeID(9))
	follow := func(c Command) {
		t.Helper()
		m.do(c)
		syncAtLevel(t, m, f, Level)
		if v := f.View(); v.UsedLevel() > Level || v.Size() != 0 {
			t.Fatalf("after %T, the gateway has level %d and %d members", c, v.UsedLevel(), v.Size())
		}
	}
	follow(Found{nodeID(255)})
	follow(UseLevel{ReservationLevel})
	follow(registerAt(Level)) // refused, because the node's feature level is too low
	m.must(reservationCommands(t)[1])
	for _, index := range []uint64{0, f.View().Index} {
		var refused *RefusedError
		if _, err := m.sendUpdates(bufio.NewWriter(io.Discard), index, Level); !errors.As(err, &refused) {
			t.Errorf("updates after index %d with an unreadable policy: %v", index, err)
		}
	}
	follow(PolicyDelete{Name: "streams"})
}
