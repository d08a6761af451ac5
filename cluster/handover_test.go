package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cluster/lease"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
)

// If a handover is stuck, a request for its slot fails after about one second, both on the owner
// and on a forwarding node.
func TestRequestTimesOutInStuckHandover(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all, startAll := newPeers(t)
		startAll()
		eventually(t, "every slot to be served", func() bool { return servedSlots(t, all) == raftfsm.Slots })
		free := make(chan struct{})
		close(free)
		for _, m := range all {
			m.ServeDecisions(func(bool, int) Answerer { return echo{name: m.name, stuck: free} }, false)
		}
		slot := slotOf(all[0])
		_, version := all[0].raft.View().OwnerNumber(slot)
		still := []lease.SlotVersion{{Slot: slot, Version: version}}
		all[0].leases.Load().close(still)
		for _, m := range all[:2] {
			begun := time.Now()
			q := newRequests([]uint16{slot}, "x")
			m.Ask(q, nil)
			if got := q.wait(t)[0]; got != "not executed" {
				t.Errorf("%s: %q", m.name, got)
			}
			if took := time.Since(begun); took < handoverWait || took > 2*handoverWait {
				t.Errorf("%s answers after %s", m.name, took)
			}
		}
	})
}

// A manual move returns at its deadline even if the handover is stuck, as it would be without a
// Raft majority.
func TestManualMoveTimesOut(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all, startAll := newPeers(t)
		all[0].moves = true
		startAll()
		eventually(t, "every slot to be served", func() bool { return servedSlots(t, all) == raftfsm.Slots })
		all[0].handovers.running <- struct{}{}
		defer func() { <-all[0].handovers.running }()
		_, batch, _ := nextManualBatch(all[0].raft.View(), slotOf(all[0]), slotOf(all[0]), all[1].ID())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if err := all[0].manual.requestMove(ctx, all[0].ID(), moveRequest{all[1].ID(), batch}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
	})
}

// The receiver of a handover does not redirect clients to the old owner until the handover has
// ended. The old owner may learn the result first and redirect them back.
func TestNoRedirectLoopDuringHandover(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all, startAll := newPeers(t)
		for _, m := range all {
			m.moves = true
		}
		startAll()
		eventually(t, "every slot to be served", func() bool { return servedSlots(t, all) == raftfsm.Slots })
		from, to, slot := all[0], all[1], slotOf(all[0])
		eventually(t, "clients to be sent to the owner", func() bool { return to.Redirect(slot) == "n1.example:7379" })
		version := from.Owner(slot).Version
		moving := []lease.SlotVersion{{Slot: slot, Version: version}}
		if _, err := to.handovers.storeCopy(lease.NodeID(from.ID()), &lease.Copy{Epoch: from.raft.Epoch(), Digest: digest(nil), Slots: moving}); err != nil {
			t.Fatal(err)
		}
		if got := to.Redirect(slot); got != "" {
			t.Errorf("clients are sent to %s, which may send them back", got)
		}
		if got := all[2].Redirect(slot); got != "n1.example:7379" {
			t.Errorf("the third node sends clients to %q", got)
		}
		err := from.handovers.proposeMove(raftfsm.AbortMove{From: from.ID(), FromEpoch: from.raft.Epoch(), Slots: moving})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "redirects to resume after the aborted handover", func() bool { return to.Redirect(slot) == "n1.example:7379" })
	})
}

// hooked is an Answerer that runs a function before it answers each request.
type hooked struct {
	echo
	before func(request string)
}

func (h hooked) Answer(b, request []byte) ([]byte, error) {
	h.before(string(request))
	return h.echo.Answer(b, request)
}

// Two pipelined requests wait for their slot's handover, and another handover starts while the
// first request runs. The second request must wait again instead of failing as if the slot's owner
// were unavailable.
func TestConsecutiveHandovers(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startSharded(t)
		eventually(t, "every slot to be served", func() bool { return servedSlots(t, all) == raftfsm.Slots })
		owner, slot := all[0], slotOf(all[0])
		l := owner.leases.Load()
		moving := []lease.SlotVersion{{Slot: slot, Version: owner.Owner(slot).Version}}
		free := make(chan struct{})
		close(free)
		answerer := hooked{echo{name: owner.name, stuck: free}, func(request string) {
			if request == "a" {
				l.close(moving)
			}
		}}
		owner.ServeDecisions(func(bool, int) Answerer { return answerer }, false)

		l.close(moving)
		q := newRequests([]uint16{slot, slot}, "a", "b")
		all[1].Ask(q, nil)
		for answered := range 2 {
			<-time.After(handoverWait / 10) // simulated; the next request now waits for the handover
			if len(q.done) != 2 && len(q.done) != answered {
				t.Fatalf("%d requests are answered, want %d", len(q.done), answered)
			}
			l.reopen(moving)
		}
		if got := q.wait(t); got[0] != "n1a" || got[1] != "n1b" {
			t.Errorf("got %q, want both requests answered by n1", got)
		}
	})
}
