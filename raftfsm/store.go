package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rlserver/rlserver/internal/base/disktime"
	"github.com/rlserver/rlserver/internal/base/invariant"
	"github.com/rlserver/rlserver/internal/base/system"
)

// store is the Raft log on disk. It treats a failed or hung call as fatal, because a sync after a
// failed sync may report success without having written the data. The exception is a write of entries
// that a full disk has refused; see write.
type store struct {
	bolt  *raftboltdb.BoltStore
	timer *disktime.Timer
	delay func()
	fatal func(error)
	room  room
	leads func() bool // reports whether this node is the leader

	appending func(last uint64) // called before entries are written, with the index of the last

	voteTerm uint64 // of the vote that Raft's main loop is writing; see Set

	writing sync.Mutex // held during a write; guards cutBack
	cutBack bool       // the last write deleted the newest entries

	mu     sync.Mutex
	broken error
}

// The keys under which Raft stores its term and its last vote.
const (
	termKey          = "CurrentTerm"
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// syncsPerWrite is how often bbolt syncs in one write: for the data, and for the page that points to it.
const syncsPerWrite = 2

func logPath(dir string) string { return filepath.Join(dir, "raft", "log.db") }

// openStore opens the Raft log, and creates it if needed. The error for a damaged file includes
// recovery instructions.
func openStore(dir string) (bolt *raftboltdb.BoltStore, err error) {
	path := logPath(dir)
	defer recoverDamage(path, &err)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, err
	}
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		if err := createLog(path); err != nil {
			return nil, err
		}
	}
	if bolt, err = openBolt(path); err != nil {
		return nil, damagedLogError(path, err)
	}
	return bolt, nil
}

// createLog creates an empty Raft log under a temporary name and then renames it. Otherwise a crash
// could leave a partial file, which the next start would reject as damaged.
func createLog(path string) error {
	unfinished := path + ".tmp"
	if err := os.Remove(unfinished); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	bolt, err := openBolt(unfinished)
	if err != nil {
		return err
	}
	if err := bolt.Close(); err != nil {
		return err
	}
	return os.Rename(unfinished, path)
}

func openBolt(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:        time.Second,
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
	})
}

// damagedLogError adds recovery instructions to an error from reading the Raft log.
func damagedLogError(path string, err error) error {
	if system.IsDiskFull(err) {
		return fmt.Errorf("the Raft log %s cannot be written: %w", path, err)
	}
	return fmt.Errorf("the Raft log %s cannot be read (%w): restore the directory from a backup; "+
		"or, if other nodes of the cluster are running, remove this node with RL.NODE.REMOVE, move its directory away and let it join again", path, err)
}

// recoverDamage turns a panic into *err, because bbolt panics on some damaged files. Call it with defer.
func recoverDamage(path string, err *error) {
	if r := recover(); r != nil {
		*err = damagedLogError(path, fmt.Errorf("%v", r))
	}
}

func newStore(bolt *raftboltdb.BoltStore, now func() time.Time, fatal func(error)) *store {
	return &store{
		bolt: bolt, fatal: fatal, timer: disktime.New(now),
		leads: func() bool { return false }, appending: func(uint64) {},
	}
}

// begin records the start of a disk call that makes so many syncs. The caller must pass the call's error to
// end, which reports the first failure as fatal. If the store has already failed, end returns that
// earlier error.
func (s *store) begin(syncs int) (end func(error) error) {
	s.mu.Lock()
	if s.broken != nil {
		s.mu.Unlock()
		return func(error) error { return s.broken }
	}
	s.mu.Unlock()
	endCall := s.timer.Begin()
	return func(err error) error {
		endCall(syncs)
		s.mu.Lock()
		first := err != nil && s.broken == nil
		if first {
			s.broken = fmt.Errorf("the Raft log failed: %w", err)
		}
		s.mu.Unlock()
		if first {
			s.fatal(s.broken)
		}
		return err
	}
}

// checkHung returns an error the first time that a disk call has run for longer than timeout. Call it at least
// every disktime.LookEvery.
func (s *store) checkHung(timeout time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if took := s.timer.Waiting(); took > timeout && s.broken == nil {
		s.broken = fmt.Errorf("the Raft log hangs: the disk has not answered for %s", took.Round(time.Millisecond))
		return s.broken
	}
	return nil
}

// undoPartialBootstrap resets the Raft term if a crash interrupted the bootstrap. Raft first writes
// term 1, which no election uses, and then the first entry. If only the term was written, Raft
// would refuse to bootstrap again.
func (s *store) undoPartialBootstrap() error {
	key := []byte(termKey)
	last, err := s.LastIndex()
	if err != nil || last != 0 {
		return err
	}
	term, err := s.GetUint64(key)
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound):
		return nil
	case err != nil || term != 1:
		return err
	}
	// This is the only write that may lower the term, so it avoids the assertion in SetUint64.
	return s.write(func() (bool, error) { return false, s.bolt.SetUint64(key, 0) })
}

// write runs the modification f, unless the store has already failed. f also reports whether Raft can
// go on without it. If so, a disk that has no space for it is not fatal.
func (s *store) write(f func() (optional bool, err error)) error {
	end := s.begin(syncsPerWrite)
	s.mu.Lock()
	broken := s.broken
	s.mu.Unlock()
	if broken != nil {
		return broken
	}
	if s.delay != nil {
		s.delay()
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	optional, err := f()
	switch {
	case err == nil:
		s.room.measure(s.bolt)
	case optional && refusedBySpace(err):
		_ = end(nil)
		return s.room.fullError(err)
	}
	return end(err)
}

// The following methods implement raft.LogStore and raft.StableStore. A missing key or entry is not
// a fatal error.

// FirstIndex implements raft.LogStore.
func (s *store) FirstIndex() (uint64, error) {
	end := s.begin(0)
	i, err := s.bolt.FirstIndex()
	return i, end(err)
}

// LastIndex implements raft.LogStore.
func (s *store) LastIndex() (uint64, error) {
	end := s.begin(0)
	i, err := s.bolt.LastIndex()
	return i, end(err)
}

// GetLog implements raft.LogStore. It reads the entry at index into log and verifies its checksum.
func (s *store) GetLog(index uint64, log *raft.Log) error {
	end := s.begin(0)
	err := s.bolt.GetLog(index, log)
	if errors.Is(err, raft.ErrLogNotFound) {
		_ = end(nil)
		return err
	}
	if err == nil {
		err = verifyChecksum(index, log)
	}
	return end(err)
}

// StoreLog implements raft.LogStore. It writes one entry to disk with a checksum.
func (s *store) StoreLog(log *raft.Log) error {
	return s.StoreLogs([]*raft.Log{log})
}

// StoreLogs implements raft.LogStore. It writes the entries to disk, each with a checksum.
func (s *store) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 {
		s.appending(logs[len(logs)-1].Index)
	}
	summed := make([]*raft.Log, len(logs))
	for i, log := range logs {
		summed[i] = withChecksum(log)
	}
	return s.write(func() (bool, error) {
		// After a failure, a leader steps down and a follower gets the entries again. But Raft would
		// still use a leader's new configuration, and still count entries that it has just deleted.
		optional := !s.cutBack && (len(logs) != 1 || logs[0].Type != raft.LogConfiguration || !s.leads())
		s.cutBack = false
		s.room.note(summed)
		return optional, s.bolt.StoreLogs(summed)
	})
}

// DeleteRange implements raft.LogStore. It deletes the entries from index lo to hi, inclusive.
func (s *store) DeleteRange(lo, hi uint64) error {
	return s.write(func() (bool, error) {
		last, err := s.bolt.LastIndex()
		if err == nil {
			err = s.bolt.DeleteRange(lo, hi)
		}
		s.cutBack = s.cutBack || err == nil && hi >= last
		return true, err
	})
}

// Set implements raft.StableStore. It writes value to disk under key, unless it is there already. So a slow disk
// needs less time to vote for a candidate that tries again.
//
// Raft sets the term of a vote, and then its candidate. The store writes them in the other order. Otherwise a crash
// between the two would give this term's vote to the previous candidate, however old its Raft log is.
func (s *store) Set(key, value []byte) error {
	if stored, err := s.Get(key); err != nil || !bytes.Equal(stored, value) {
		if err := s.write(func() (bool, error) { return false, s.bolt.Set(key, value) }); err != nil {
			return err
		}
	}
	if string(key) != voteCandidateKey {
		return nil
	}
	return s.write(func() (bool, error) { return false, s.bolt.SetUint64([]byte(voteTermKey), s.voteTerm) })
}

// SetUint64 implements raft.StableStore. It writes a number to disk under key, except the term of a vote; see Set.
func (s *store) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTermKey {
		s.voteTerm = value
		return nil
	}
	err := s.write(func() (bool, error) {
		if invariant.Checked && string(key) == termKey {
			stored, _ := s.bolt.GetUint64(key) // 0 before the first write
			invariant.Hold(value >= stored, "the term of node %s falls from %d to %d", s.room.node, stored, value)
		}
		return false, s.bolt.SetUint64(key, value)
	})
	if string(key) == termKey {
		// Raft panics on this error. The node is stopping because of it, and its store takes no vote or entry in that term.
		return nil
	}
	return err
}

// Get implements raft.StableStore.
func (s *store) Get(key []byte) ([]byte, error) { return readKey(s, key, s.bolt.Get) }

// GetUint64 implements raft.StableStore.
func (s *store) GetUint64(key []byte) (uint64, error) { return readKey(s, key, s.bolt.GetUint64) }

func readKey[T any](s *store, key []byte, get func([]byte) (T, error)) (T, error) {
	end := s.begin(0)
	value, err := get(key)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		_ = end(nil)
		return value, err
	}
	return value, end(err)
}

// Every Raft log entry on disk carries a checksum in its Extensions field. bbolt does not checksum
// its values, and one flipped bit could silently change a policy's limit. Entries that Raft sends
// to other nodes do not include the checksum.

const checksumSize = 4

// entryChecksum returns the CRC-32C of the entry's index, term, type and data.
func entryChecksum(log *raft.Log) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], log.Index)
	binary.BigEndian.PutUint64(head[8:], log.Term)
	head[16] = byte(log.Type)
	return crc32.Update(crc32.Checksum(head[:], castagnoli()), castagnoli(), log.Data)
}

// withChecksum returns a copy of the entry with its checksum. The original must not change, because
// Raft still uses it.
func withChecksum(log *raft.Log) *raft.Log {
	summed := *log
	summed.Extensions = binary.BigEndian.AppendUint32(nil, entryChecksum(log))
	return &summed
}

// verifyChecksum checks the index and checksum of an entry read from disk, and removes the checksum
// from the entry.
func verifyChecksum(index uint64, log *raft.Log) error {
	if log.Index != index || len(log.Extensions) != checksumSize || binary.BigEndian.Uint32(log.Extensions) != entryChecksum(log) {
		return fmt.Errorf("entry %d is damaged: its checksum does not match", index)
	}
	log.Extensions = nil
	return nil
}
