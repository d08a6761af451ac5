package raftfsm

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// writeLarge appends entries of 1 MiB. Unlike a large set of policies, they are
// cheap to apply.
func (tn *testNode) writeLarge(count int) {
	t := tn.w.t
	t.Helper()
	for range count {
		eventually(t, "a large entry", func() bool {
			_, err := tn.Propose(t.Context(), PolicyDelete{Name: strings.Repeat("x", 1<<20)})
			return err == nil
		})
	}
}

// logBytes returns the size of the stored entries after an index.
func (tn *testNode) logBytes(after uint64) (bytes int) {
	var entry raft.Log
	for i := tn.raft.LastIndex(); i > after && tn.store.GetLog(i, &entry) == nil; i-- {
		bytes += len(entry.Data)
	}
	return bytes
}

// awaitSnapshot waits for a Raft snapshot so recent that a restart would replay less than 4 MiB
// (snapshotBytes) of log entries.
func (tn *testNode) awaitSnapshot() {
	tn.w.t.Helper()
	eventually(tn.w.t, "a recent Raft snapshot", func() bool {
		meta, err := tn.snapshots.newest()
		return err == nil && tn.logBytes(meta.Index) < snapshotBytes
	})
}

func TestLogIsTrimmedByBytes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(2)
		all[0].mustSet("before", 1)
		all[0].writeLarge(20)
		for _, n := range all {
			n.mustSet("after", 2)
			n.awaitSnapshot()
			eventually(t, "a short Raft log", func() bool { return n.logBytes(0) < 4*snapshotBytes })
		}
		joined := w.join(all[0], t.TempDir(), "n3")
		if joined.limit("before") != 1 || joined.limit("after") != 2 {
			t.Errorf("a new node has the limits %d and %d", joined.limit("before"), joined.limit("after"))
		}
	})
}

// A former leader must catch up even if it has more uncommitted entries than the cluster has
// written since. See trailingEntries.
func TestFormerLeaderReturnsAfterLargeWrites(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		former, others := awaitLeader(t, w.bootstrap(3))
		epoch, term := former.Epoch(), former.Term()
		former.kill()
		bolt, err := openStore(former.dir)
		must(t, err)
		last, err := bolt.LastIndex()
		must(t, err)
		var uncommitted []*raft.Log
		for i := range uint64(100) {
			uncommitted = append(uncommitted, withChecksum(&raft.Log{Index: last + 1 + i, Term: term, Type: raft.LogBarrier}))
		}
		must(t, bolt.StoreLogs(uncommitted))
		must(t, bolt.Close())

		next, _ := awaitLeader(t, others)
		_, err = next.Propose(t.Context(), TakeOver{Node: former.ID(), Epoch: epoch, Targets: []string{next.ID()}, Forced: true})
		must(t, err)
		next.writeLarge(16)
		for _, n := range others {
			n.mustSet("p", 1)
			n.awaitSnapshot()
		}
		// Kill the new leader, because it holds a paused request for the former leader. That request
		// would repair the former leader's Raft log and hide a failure to catch up.
		next.kill()

		restarted := w.start(former.dir, former.name)
		for _, n := range others {
			restarted.Heard(n.ID(), n.addr)
			n.Heard(restarted.ID(), restarted.addr)
		}
		w.register(restarted)
		restarted.mustSet("p", 2)
	})
}
