package raftfsm

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/system"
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
	if err := s.deleteUnfinished(); err != nil {
		log.Warn("cannot delete unfinished Raft snapshots", "err", err)
	}
	return s, errors.Join(system.SyncDir(path), system.SyncDir(dir))
}

// deleteUnfinished deletes the Raft snapshots that a crash interrupted. Raft
// ignores them, but never deletes them.
func (s *snapshotStore) deleteUnfinished() error {
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == ".tmp" {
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
		return nil, err
	}
	if err := system.SyncDir(filepath.Join(s.dir, sink.ID()+".tmp")); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// newest describes the newest Raft snapshot. The result is zero if there is none.
func (s *snapshotStore) newest() (raft.SnapshotMeta, error) {
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return raft.SnapshotMeta{}, err
	}
	return *all[0], nil
}
