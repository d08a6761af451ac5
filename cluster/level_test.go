package cluster

import (
	"testing"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
)

// A node accepts its first request ID even without a Raft leader, and from then on refuses nodes
// that are too old for IDs. The Raft log records the use of IDs later, even if the node restarts
// first.
func TestFirstIDWithoutLeader(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		n := all[0]
		all[1].close()
		all[2].close()
		eventually(t, "the loss of the leader", func() bool { return n.raft.Leader() == "" })
		old := bus.Hello{Identity: bus.Identity{Name: "old", Level: raftfsm.Level}}
		if reason, _ := n.rejectReason(old, statusRequest{}); reason != "" {
			t.Errorf("before the first ID: %s", reason)
		}
		if err := n.EnableIDs(); err != nil {
			t.Fatal(err)
		}
		if _, final := n.rejectReason(old, statusRequest{}); !final {
			t.Error("an old node may join after the first ID")
		}
		n.close()
		n.start()
		all[1].start(join(n))
		eventually(t, "the Raft log entry", func() bool { return all[1].raft.View().UsedLevel() == raftfsm.ReservationLevel })
	})
}
