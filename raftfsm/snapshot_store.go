package raftfsm

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/base/system"
)

// snapshotStore wraps Raft's file snapshot store. It also syncs directories, so that file names
// survive a power loss.
type snapshotStore struct {
	*raft.FileSnapshotStore
	dir string
}

// openSnapshots opens the Raft snapshot store next to the Raft log, and syncs the directory entries
// of both. Otherwise a power loss could keep the cluster-id file but lose the Raft state.
func openSnapshots(dir string, log *slog.Logger) (*snapshotStore, error) {
	path := filepath.Dir(logPath(dir))
	files, err := raft.NewFileSnapshotStoreWithLogger(path, keptSnapshots, raftLogger(log))
	if err != nil {
		return nil, err
	}
	s := &snapshotStore{files, filepath.Join(path, "snapshots")}
	if err := s.deleteUnfinished(""); err != nil {
		log.Warn("cannot delete unfinished Raft snapshots", "err", err)
	}
	return s, errors.Join(system.SyncDir(path), system.SyncDir(dir))
}

// prepareNextOpen creates the file that the library creates and deletes to test the directory. The next
// start then passes that test even if the disk has no room for another file.
func (s *snapshotStore) prepareNextOpen() {
	_ = os.WriteFile(filepath.Join(s.dir, "permTest"), nil, 0o600) // only a full disk needs it
}

// deleteUnfinished deletes the Raft snapshots that a crash or a full disk interrupted, and whose names
// start with prefix. Raft ignores them, but does not always delete them.
func (s *snapshotStore) deleteUnfinished(prefix string) error {
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == ".tmp" && strings.HasPrefix(entry.Name(), prefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, entry.Name())))
		}
	}
	return err
}

// Create implements raft.SnapshotStore. It syncs the new snapshot's own directory, because Raft
// syncs only the files inside and the parent directory.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64,
	voters raft.Configuration, votersAt uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, voters, votersAt, trans)
	if err != nil {
		return nil, errors.Join(err, s.deleteUnfinished(fmt.Sprintf("%d-%d-", term, index)))
	}
	sink = tidySink{sink, s}
	if err := system.SyncDir(filepath.Join(s.dir, sink.ID()+".tmp")); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// tidySink deletes its files if it cannot complete them.
type tidySink struct {
	raft.SnapshotSink

	store *snapshotStore
}

// Close implements raft.SnapshotSink.
func (s tidySink) Close() error { return s.tidy(s.SnapshotSink.Close()) }

// Cancel implements raft.SnapshotSink.
func (s tidySink) Cancel() error { return s.tidy(s.SnapshotSink.Cancel()) }

func (s tidySink) tidy(err error) error {
	if err == nil {
		return nil
	}
	return errors.Join(err, s.store.deleteUnfinished(s.ID()))
}

// newest describes the newest Raft snapshot. The result is zero if there is none.
func (s *snapshotStore) newest() (raft.SnapshotMeta, error) {
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return raft.SnapshotMeta{}, err
	}
	return *all[0], nil
}
