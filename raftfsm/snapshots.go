package raftfsm

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// snapshots are Raft's, with names that are as durable as what is in the files.
type snapshots struct {
	*raft.FileSnapshotStore
	dir string
}

// openSnapshots opens them beside the log, and has the names of both on the disk:
// whoever finds the cluster's id must find them.
func openSnapshots(dir string, log *slog.Logger) (*snapshots, error) {
	path := filepath.Dir(logPath(dir))
	files, err := raft.NewFileSnapshotStoreWithLogger(path, keptSnapshots, raftLogger(log))
	if err != nil {
		return nil, err
	}
	s := &snapshots{files, filepath.Join(path, "snapshots")}
	if err := s.deleteUnfinished(); err != nil {
		log.Warn("cannot delete unfinished Raft snapshots", "err", err)
	}
	return s, errors.Join(syncDir(path), syncDir(dir))
}

// deleteUnfinished deletes the Raft snapshots that a crash interrupted. Raft
// ignores them, but never deletes them.
func (s *snapshots) deleteUnfinished() error {
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == ".tmp" {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, entry.Name())))
		}
	}
	return err
}

// Create implements raft.SnapshotStore. Raft syncs the files of a snapshot and
// the directory above, but not the one that has their names.
func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64,
	voters raft.Configuration, votersAt uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, voters, votersAt, trans)
	if err != nil {
		return nil, err
	}
	if err := syncDir(filepath.Join(s.dir, sink.ID()+".tmp")); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}

// newest describes the newest Raft snapshot. The result is zero if there is none.
func (s *snapshots) newest() (raft.SnapshotMeta, error) {
	all, err := s.List()
	if err != nil || len(all) == 0 {
		return raft.SnapshotMeta{}, err
	}
	return *all[0], nil
}
