package cluster

import (
	"net"
	"slices"
	"testing"

	"github.com/rlserver/rlserver/cluster/lease"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
)

// servedSlots returns the number of slots that the nodes claim to serve. It fails the test if two
// nodes claim the same slot.
func servedSlots(t *testing.T, all []*member) (n int) {
	t.Helper()
	for slot := range uint16(raftfsm.Slots) {
		by := ""
		for _, m := range all {
			if version, ok := m.Serve(slot); ok && m.MayAnswer() && m.Holds(slot, version) {
				if by != "" {
					t.Fatalf("slot %d is served by %s and %s", slot, by, m.name)
				}
				by = m.name
				n++
			}
		}
	}
	return n
}

// startSharded starts a cluster of three nodes that divide the slots among them.
func startSharded(t *testing.T) (all []*member) {
	t.Helper()
	all, startAll := newPeers(t)
	startAll()
	return all
}

// newPeers returns three nodes, and a function that starts them as one cluster.
func newPeers(t *testing.T) (all []*member, startAll func()) {
	t.Helper()
	var peers []string
	var listeners []net.Listener // kept open, so that no other test takes the ports
	for _, name := range []string{"n1", "n2", "n3"} {
		m := newMember(t, name)
		m.shared = true
		ln := listen(t)
		all, peers, listeners = append(all, m), append(peers, ln.Addr().String()), append(listeners, ln)
	}
	return all, func() {
		t.Helper()
		for i, m := range all {
			m.startOn(listeners[i], func(b *BusConfig) { b.Peers = peers })
		}
		for _, m := range all {
			m.ready()
		}
	}
}

// Three nodes own equal shares of the slots. The survivors take over the slots of a dead node,
// which owns none when it returns.
func TestSlotsAreOwned(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startSharded(t)
		eventually(t, "every slot to be served", func() bool { return servedSlots(t, all) == raftfsm.Slots })
		for _, m := range all {
			if got := all[0].Owned(m.ID()); got < 5461 || got > 5462 {
				t.Errorf("%s owns %d slots", m.name, got)
			}
		}
		leader, others := waitLeader(t, all)
		dead := others[1]
		dead.close()
		rest := []*member{leader, others[0]}
		eventually(t, "the others to serve every slot", func() bool { return servedSlots(t, rest) == raftfsm.Slots })
		if m, _ := leader.raft.View().Member(dead.ID()); m.Epoch != 0 {
			t.Error("the dead node has an epoch")
		}
		dead.start().ready()
		eventually(t, "the restarted node's lease", func() bool { return dead.MayAnswer() })
		if n := servedSlots(t, append(rest, dead)); n != raftfsm.Slots || dead.Owned(dead.ID()) != 0 {
			t.Errorf("%d slots are served, the node that came back owns %d", n, dead.Owned(dead.ID()))
		}
		// A takeover also works if the dead node is the Raft leader.
		leader.close()
		rest = []*member{others[0], dead}
		eventually(t, "the others to serve every slot", func() bool { return servedSlots(t, rest) == raftfsm.Slots })
	})
}

// A standalone node that becomes a member has buckets in all slots. So it owns all slots at first,
// even if it starts together with its peers.
func TestStandaloneNodeBecomesMember(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all, startAll := newPeers(t)
		all[0].open(nil)
		all[0].ready()
		all[0].close()
		startAll()
		if n := all[2].Owned(all[0].ID()); n != raftfsm.Slots {
			t.Errorf("the formerly standalone node owns %d slots, want all", n)
		}
	})
}

// A drained node without replicas receives no slots in a takeover.
func TestDrainedNodeTakesNothingOver(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startSharded(t)
		done := make(chan error, 1)
		all[0].SetDrain("n3", true, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		eventually(t, "n3 to be alive", func() bool { return all[0].Alive(all[2].ID()) })
		got := all[0].leases.Load().takeoverTargets(lease.NodeID(all[1].ID()))
		if !slices.Equal(got, []string{all[0].ID()}) {
			t.Errorf("%d nodes take over, want the first", len(got))
		}
	})
}

// Free slots are distributed evenly, in as few ranges as possible.
func TestDistribute(t *testing.T) {
	view := raftfsm.NewFSM(nil).View()
	all := freeSlots(view)
	got := distribute(view, all, []string{"a", "b", "c"})
	total := 0
	for _, c := range got {
		if len(c.Slots) != 1 {
			t.Errorf("%s gets %d ranges", c.Owner, len(c.Slots))
		}
		total += int(c.Slots[0].Last-c.Slots[0].First) + 1
	}
	if len(got) != 3 || total != raftfsm.Slots || got[0].Slots[0].Last != 5461 {
		t.Errorf("%+v", got)
	}
	if got := distribute(view, []uint16{1, 2, 5}, []string{"a"}); len(got) != 1 || len(got[0].Slots) != 2 {
		t.Errorf("%+v", got)
	}
}
