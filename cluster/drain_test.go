package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
)

// If all nodes stop, Drain returns ErrNobody on each of them instead of waiting, and every node
// keeps its slots.
func TestAllDrain(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startSharded(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		first := make(chan error, 2)
		for _, m := range all[:2] {
			go func() { first <- m.Drain(ctx) }()
		}
		eventually(t, "two nodes to start draining", func() bool { return len(acceptingMembers(all[2].raft.View())) == 1 })
		if err := all[2].Drain(ctx); !errors.Is(err, ErrNobody) {
			t.Errorf("Drain on the last node: %v", err)
		}
		for range 2 {
			if err := <-first; !errors.Is(err, ErrNobody) {
				t.Errorf("%v", err)
			}
		}
		for _, m := range all {
			if n := all[0].Owned(m.ID()); n < raftfsm.Slots/3 {
				t.Errorf("%s has %d slots", m.name, n)
			}
		}
	})
}

// An operator's command carries what its node knew of the member's stop, which may be outdated when it is applied.
func TestOutdatedStopIsCorrected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startSharded(t)
		expectCorrection := func(stops bool) {
			if err := all[0].propose(t.Context(), raftfsm.NodeDrain{ID: all[1].ID(), Leaves: !stops}); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the node to correct its entry", func() bool {
				m, _ := all[0].raft.View().Member(all[1].ID())
				return m.Leaves == stops
			})
		}
		expectCorrection(false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := all[1].Drain(ctx); !errors.Is(err, context.DeadlineExceeded) { // these nodes move no slots
			t.Fatal(err)
		}
		expectCorrection(true)
	})
}

// Drain returns before its deadline if the other members die without announcing a stop.
func TestDrainWhenOthersAreGone(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startSharded(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- all[0].Drain(ctx) }()
		eventually(t, "one node to start draining", func() bool { return len(acceptingMembers(all[0].raft.View())) == 2 })
		all[1].close()
		all[2].close()
		if err := <-done; !errors.Is(err, ErrNobody) {
			t.Errorf("%v", err)
		}
	})
}

// Drain hands over all other slots even if one member is out of memory and one slot is too large to
// send.
func TestDrainPastFullNode(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all, startAll := newPeers(t)
		for _, m := range all {
			m.moves = true
		}
		startAll()
		all[1].full.Store(true)
		view := all[0].raft.View()
		number, last := view.NodeNumber(all[0].ID()), 0
		for slot := range raftfsm.Slots {
			if owner, _ := view.OwnerNumber(uint16(slot)); owner == number {
				last = slot
			}
		}
		all[0].large.Store(int64(last) + 1) // the highest slot is the first to be handed over
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- all[0].Drain(ctx) }()
		eventually(t, "only one slot to remain", func() bool { return all[2].Owned(all[0].ID()) == 1 })
		all[0].large.Store(0)
		cancel()
		if err := <-done; err == nil {
			t.Error("Drain succeeded despite the oversized slot")
		}
	})
}
