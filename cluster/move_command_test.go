package cluster

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// startMoving starts three nodes that hand over slots, and waits until they serve all slots.
func startMoving(t *testing.T) []*member {
	t.Helper()
	all, startAll := newPeers(t)
	for _, m := range all {
		m.moves = true
	}
	startAll()
	eventually(t, "every slot to be served", func() bool { return servedSlots(t, all) == raftfsm.Slots })
	return all
}

// moveAllTo starts to move all slots to a node. It returns a function that waits for the result.
func (m *member) moveAllTo(to *member) (result func() error) {
	done := make(chan error, 1)
	m.Move(0, raftfsm.Slots-1, to.name, func(err error) { done <- err })
	return func() error {
		m.t.Helper()
		eventually(m.t, "the move to end", func() bool { return len(done) == 1 })
		return <-done
	}
}

// Something happens while n1 moves all slots to n3. The move either completes and its slots stay, or
// it fails with the cause.
func TestMoveIsDisturbed(t *testing.T) {
	drain := func(through, m *member) error {
		return change(func(name string, done func(error)) { through.SetDrain(name, true, done) }, m.name)
	}
	for _, test := range []struct {
		name    string
		disturb func(n1, n2, n3 *member) error
		want    string // part of the error; empty if the move completes
	}{
		{"an owner dies", func(_, n2, _ *member) error { n2.close(); return nil }, ""},
		{"an owner drains", func(n1, n2, _ *member) error { return drain(n1, n2) }, ""},
		{"the target drains", func(n1, _, n3 *member) error { return drain(n1, n3) }, "n3 accepts no slots"},
		{"the target is full", func(_, _, n3 *member) error { n3.full.Store(true); return nil }, "out of memory"},
		{"rebalancing is turned on", func(n1, _, _ *member) error {
			return change(func(_ string, done func(error)) { n1.Rebalance(activity.RebalanceOn, done) }, "")
		}, "another command turned rebalancing on"},
	} {
		t.Run(test.name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				all := startMoving(t)
				n1, n2, n3 := all[0], all[1], all[2]
				disturb := sync.OnceFunc(func() {
					if err := test.disturb(n1, n2, n3); err != nil {
						t.Error(err)
					}
				})
				n3.receiving.Store(&disturb)
				err := n1.moveAllTo(n3)()
				if test.want != "" {
					if err == nil || !strings.Contains(err.Error(), test.want) {
						t.Errorf("got %v, want %q", err, test.want)
					}
					return
				}
				view := n1.raft.View()
				if err != nil || view.Owned(n3.ID()) != raftfsm.Slots || view.Balance != raftfsm.BalanceRests {
					t.Errorf("got %v, with %d slots on n3 and rebalancing mode %d", err, view.Owned(n3.ID()), view.Balance)
				}
			})
		})
	}
}

// Two moves of the same slots to different nodes both end.
func TestOpposedMovesEnd(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startMoving(t)
		for _, result := range []func() error{all[0].moveAllTo(all[1]), all[0].moveAllTo(all[2])} {
			if err := result(); err != nil && !strings.Contains(err.Error(), "slots were not moved") {
				t.Error(err)
			}
		}
	})
}

func TestMoveProgress(t *testing.T) {
	for _, test := range []struct {
		name string
		each time.Duration // duration of an attempt
		left []int         // after each attempt; the move gives up after the last
	}{
		{"quick failures outlast a takeover", time.Second, []int{9, 9, 9, 9}},
		{"slow failures are repeated", 5 * time.Second, []int{9, 9, 9}},
		{"progress restarts the wait", 5 * time.Second, []int{9, 9, 8, 8, 8, 8}},
		{"slots go back and forth", time.Millisecond, []int{8, 9, 8, 9, 8, 9, 8, 9}},
	} {
		var now time.Time
		p := moveProgress{patience: manualMovePatience, left: 9}
		for i, left := range test.left {
			begun := now
			now = now.Add(test.each)
			if got, want := p.record(left, begun, now), i < len(test.left)-1; got != want {
				t.Errorf("%s: attempt %d: goes on = %t, want %t", test.name, i+1, got, want)
			}
		}
	}
}
