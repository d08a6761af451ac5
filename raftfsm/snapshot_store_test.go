package raftfsm

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestUnfinishedSnapshotsAreDeleted(t *testing.T) {
	dir, log := filepath.Join(t.TempDir(), "data[1]"), slog.New(slog.DiscardHandler)
	s, err := openSnapshots(dir, log)
	must(t, err)
	finished, err := s.Create(1, 5, 1, raft.Configuration{}, 1, nil)
	must(t, err)
	must(t, finished.Close())
	unfinished, err := s.Create(1, 6, 1, raft.Configuration{}, 1, nil)
	must(t, err)
	defer func() { _ = unfinished.Cancel() }()

	_, err = openSnapshots(dir, log)
	must(t, err)
	if left, err := os.ReadDir(s.dir); err != nil || len(left) != 1 || left[0].Name() != finished.ID() {
		t.Errorf("got %v, %v; want only %s", left, err, finished.ID())
	}
}

// The library deletes the file with which it tests the directory. So it must have used the one that was left for it.
func TestNextStartNeedsNoNewFile(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		n, err := Open(testConfig(dir, "n1", make(chan error, 1)))
		must(t, err)
		must(t, n.Close())
		if left, err := os.ReadDir(n.snapshots.dir); err != nil || len(left) != 1 {
			t.Fatalf("the node has left %v, %v; want one file", left, err)
		}
		_, err = openSnapshots(dir, slog.New(slog.DiscardHandler))
		must(t, err)
		if left, err := os.ReadDir(n.snapshots.dir); err != nil || len(left) != 0 {
			t.Errorf("the library has not used %v, %v", left, err)
		}
	})
}
