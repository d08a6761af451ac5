package raftfsm

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/internal/base/yield"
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

// snapshotBytes is how many bytes of new log entries trigger a Raft snapshot. If the last Raft
// snapshot is larger than this, its size is the threshold instead.
const snapshotBytes = 4 << 20

// boundLog limits the Raft log by bytes until the node closes. Raft's own
// thresholds count entries, but one entry can hold all policies. It also refills
// the log's spare disk space, and is the only goroutine that changes Raft's settings.
func (n *Node) boundLog() {
	wasFull, ledTerm := false, n.Term()
	background.Every(n.ctx, maintenanceInterval, func() {
		wasFull = n.refillSpare(wasFull)
		n.adjustSnapshotThreshold()
		ledTerm = n.adjustElectionTimeout(ledTerm)
		if err := n.trimLog(); err != nil && n.ctx.Err() == nil {
			n.cfg.Log.Warn("cannot trim the Raft log", "err", err)
		}
	})
}

// refillSpare reports whether the disk is too full for the log's spare space, and logs when that changes.
func (n *Node) refillSpare(wasFull bool) (full bool) {
	err := n.store.room.refill()
	switch {
	case err != nil && !wasFull:
		n.cfg.Log.Error("the disk is full; changes of policies stop when the Raft log has used its spare space", "err", err)
	case err == nil && wasFull:
		n.cfg.Log.Info("the Raft log has its spare disk space again")
	}
	return err != nil
}

// trimLog writes a Raft snapshot and deletes old log entries, once the entries applied since the
// last attempt reach both 4 MiB (snapshotBytes) and the size of the last Raft snapshot.
func (n *Node) trimLog() error {
	applied := n.fsm.bytesSinceSnapshot.Load()
	// Do not trim before this run of the node has registered (Epoch is 0), because it is still
	// replaying the Raft log.
	if applied < snapshotBytes || n.Epoch() == 0 {
		return nil
	}
	last, err := n.snapshots.newest()
	if err != nil || applied < last.Size {
		return err
	}
	// Keep twice as many bytes of entries as trigger a Raft snapshot, so that the log reaches back
	// to the last Raft snapshot of every other node.
	if err := n.setTrailing(n.trailingEntries(2 * max(snapshotBytes, last.Size))); err != nil {
		return err
	}
	return errors.Join(n.snapshot(n.ctx), n.setTrailing(trailingLogs))
}

// trailingEntries returns how many of the newest log entries it takes to reach the given size in
// bytes. The result is at most trailingLogs.
//
// While a node is down, trailingEntries returns trailingLogs, so that the node can catch up from
// the log instead of a Raft snapshot. The node may be a former leader with uncommitted entries. If
// they reach beyond a Raft snapshot that it receives, raft v1.8.0 keeps them and rejects all later
// entries (hashicorp/raft #697).
func (n *Node) trailingEntries(bytes int64) (count uint64) {
	if slices.ContainsFunc(n.View().Members(), func(m Member) bool { return m.Epoch == 0 }) {
		return trailingLogs
	}
	var slice yield.Slice
	for last := n.raft.LastIndex(); bytes > 0 && count < trailingLogs; count++ {
		slice.Check()
		var entry raft.Log
		if n.store.GetLog(last-count, &entry) != nil {
			break // no older entry exists; the store itself reports other errors
		}
		bytes -= int64(len(entry.Data))
	}
	return count
}

func (n *Node) setTrailing(entries uint64) error {
	c := n.raft.ReloadableConfig()
	c.TrailingLogs = entries
	return n.raft.ReloadConfig(c)
}
