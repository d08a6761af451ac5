package persistence_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// backup returns a new bucket directory in which key has 7 of 10 units left. It imitates a backup
// from a long-running cluster: its slot versions (the Raft log index of each slot's last change of
// owner) are far higher than those of a new cluster.
func backup(t *testing.T, key string) (dir string) {
	t.Helper()
	dir, now := filepath.Join(t.TempDir(), "buckets"), time.Now().UnixNano()
	if err := os.Mkdir(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	store := newStore(t)
	disk, _, err := snapshot.Open(snapshot.Config{
		FS: snapshot.Dir(dir), Store: store, Reserve: 1, Meta: func(uint16) (version, sequence uint64) { return 1_000_000, 7 },
	}, now)
	if err != nil {
		t.Fatal(err)
	}
	disk.Loaded()
	spec := limit.Spec{Algorithm: limit.TokenBucket, Limit: 10, Window: int64(30 * 24 * time.Hour), Burst: 10}
	if _, err := store.Decide([]byte(key), spec, limit.Request{Cost: 3}, now); err != nil {
		t.Fatal(err)
	}
	if err := disk.Close(now); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestBackupOfACluster restores a cluster node's bucket files on a standalone node, on a node that
// grows into a cluster, and on a node that creates a new cluster. The restored bucket must keep its
// used units each time, and also when its slot then moves to another node.
func TestBackupOfACluster(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		expect := func(n *harness.Node) {
			t.Helper()
			if got := n.Do(t, "RL.ALLOW restored 10 30d COST 0"); !strings.HasPrefix(got, "[:1 :10 :7 ") {
				t.Errorf("%s: %s", n.Name, got)
			}
		}
		restore := func(n *harness.Node) *harness.Node {
			dir := filepath.Join(n.Dir, "buckets")
			if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(backup(t, "restored")))); err != nil {
				t.Fatal(err)
			}
			return n
		}
		stop := func(n *harness.Node) {
			n.Signal(t, syscall.SIGTERM)
			if err := n.Wait(t); err != nil {
				t.Error(err)
			}
		}

		n := restore(harness.NewNode(t, "grows"))
		secret := n.SecretFile
		n.SecretFile = ""
		n.Start(t).ExpectReady(t)
		expect(n)
		stop(n)
		restore(n).Start(t).ExpectReady(t) // this time the node already has a Raft log
		stop(n)
		n.SecretFile = secret
		n.Start(t).ExpectReady(t)
		expect(n)

		founder, second := restore(harness.NewNode(t, "founds")), restore(harness.NewNode(t, "joins"))
		founder.Start(t, "--bootstrap-expect", "1").ExpectReady(t)
		expect(founder)
		second.Start(t, "--join", founder.BusAddr).ExpectReady(t)
		// When the second node becomes a voter, the founder has no lease until that node grants one. A
		// request in between would get the fallback, which does not charge the bucket.
		servertest.Within(t, servertest.Timeout, "a lease from both voters", func() bool {
			return strings.Contains(founder.Do(t, "RL.CLUSTER.STATUS"), "held for ")
		})
		founder.Do(t, "RL.ALLOW restored 10 30d COST 2")
		founder.Do(t, "RL.NODE.DRAIN founds")
		servertest.Within(t, 2*servertest.Timeout, "all slots with the second", func() bool { return second.SlotsOwned(t) == state.Slots })
		if got := second.Do(t, "RL.ALLOW restored 10 30d COST 0"); !strings.HasPrefix(got, "[:1 :10 :5 ") {
			t.Errorf("%s: %s", second.Name, got)
		}
	})
}
