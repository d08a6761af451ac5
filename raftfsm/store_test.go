package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// A hung disk call is reported exactly once, when the injected clock passes the timeout.
func TestStoreHangs(t *testing.T) {
	bolt, err := openStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(0, 0)
	s := newStore(bolt, func() time.Time { return now }, func(err error) { t.Error(err) })
	entered, release := make(chan struct{}), make(chan struct{})
	s.delay = func() { close(entered); <-release }
	done := make(chan error, 1)
	go func() { done <- s.SetUint64([]byte("k"), 1) }()
	<-entered
	if err := s.checkHung(5 * time.Second); err != nil {
		t.Error(err)
	}
	now = now.Add(time.Hour) // simulate a suspended process, which must not count as a hung disk
	for range 21 {
		if err := s.checkHung(5 * time.Second); err != nil {
			t.Error(err)
		}
		now = now.Add(250 * time.Millisecond)
	}
	now = now.Add(-250 * time.Millisecond)
	now = now.Add(time.Millisecond)
	if err := s.checkHung(5 * time.Second); err == nil || !strings.Contains(err.Error(), "the disk has not answered for 5.001s") {
		t.Error(err)
	}
	if err := s.checkHung(5 * time.Second); err != nil {
		t.Errorf("the hang was reported twice: %v", err)
	}
	close(release)
	if err := <-done; err != nil {
		t.Errorf("the write that hung: %v", err)
	}
	// After a hang, the store refuses all writes.
	if err := s.StoreLog(&raft.Log{Index: 1}); err == nil {
		t.Error("a write succeeded after the hang")
	}
	if err := bolt.Close(); err != nil {
		t.Error(err)
	}
}

// The checksum detects changes to a stored entry's data, term, index and type.
func TestStoreChecksEntries(t *testing.T) {
	bolt, err := openStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var fatal error
	s := newStore(bolt, time.Now, func(err error) { fatal = err })
	written := &raft.Log{Index: 7, Term: 3, Type: raft.LogCommand, Data: []byte("LIMIT 5")}
	if err := s.StoreLog(written); err != nil {
		t.Fatal(err)
	}
	var read raft.Log
	if err := s.GetLog(7, &read); err != nil || string(read.Data) != "LIMIT 5" || read.Extensions != nil || written.Extensions != nil {
		t.Errorf("%+v, %v", read, err)
	}
	for name, change := range map[string]func(*raft.Log){
		"data":        func(l *raft.Log) { l.Data = []byte("LIMIT 4") },
		"term":        func(l *raft.Log) { l.Term++ },
		"index":       func(l *raft.Log) { l.Index++ },
		"type":        func(l *raft.Log) { l.Type = raft.LogNoop },
		"no checksum": func(l *raft.Log) { l.Extensions = nil },
	} {
		changed := withChecksum(written)
		change(changed)
		if err := verifyChecksum(7, changed); err == nil {
			t.Errorf("%s: the changed entry was accepted", name)
		}
	}
	if err := bolt.StoreLog(written); err != nil { // simulate damage: store the entry without a checksum
		t.Fatal(err)
	}
	if err := s.GetLog(7, &read); err == nil || fatal == nil || !strings.Contains(fatal.Error(), "entry 7 is damaged") {
		t.Errorf("%v, %v", err, fatal)
	}
	if err := bolt.Close(); err != nil {
		t.Error(err)
	}
}

// A failed write is reported once as fatal. Reading a missing key is not fatal.
func TestStoreFails(t *testing.T) {
	bolt, err := openStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var fatal []error
	s := newStore(bolt, time.Now, func(err error) { fatal = append(fatal, err) })
	if _, err := s.Get([]byte("nothing")); err == nil || len(fatal) > 0 {
		t.Errorf("read of a missing item: %v, %v", err, fatal)
	}
	if err := s.GetLog(1, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) || len(fatal) > 0 {
		t.Errorf("read of a missing item: %v, %v", err, fatal)
	}
	if err := bolt.Close(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := s.StoreLog(&raft.Log{Index: 1}); err == nil {
			t.Error("a write to a closed file succeeded")
		}
	}
	if len(fatal) != 1 || !strings.Contains(fatal[0].Error(), "the Raft log failed") {
		t.Errorf("%v", fatal)
	}
}

// A node calls Config.Fatal if its disk hangs.
func TestNodeWithAHangingDisk(t *testing.T) {
	fatal := make(chan error, 1)
	cfg := testConfig(t.TempDir(), "n1", fatal)
	release, hang := make(chan struct{}), make(chan struct{})
	var now atomic.Int64
	cfg.Now = func() time.Time {
		select {
		case <-hang:
			return time.Unix(0, now.Add(int64(maintenanceInterval)))
		default:
			return time.Unix(0, now.Load())
		}
	}
	var hanging atomic.Bool
	cfg.StoreDelay = func() {
		if hanging.CompareAndSwap(true, false) {
			close(hang)
			<-release
		}
	}
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Register(t.Context(), 1, 1e9); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a cluster id", func() bool { return n.View().Cluster != "" })
	hanging.Store(true)
	done := make(chan error, 1)
	go func() { _, err := n.Propose(t.Context(), NodeAdd{"x"}); done <- err }()
	if err := <-fatal; !strings.Contains(err.Error(), "the Raft log hangs") {
		t.Error(err)
	}
	if err := <-done; err == nil {
		t.Error("Propose succeeded on a hung disk")
	}
	close(release)
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// A missing or empty Raft log is an error if the node already belongs to a cluster.
func TestLostLog(t *testing.T) {
	dir := t.TempDir()
	if err := checkLog(dir, ""); err != nil {
		t.Error(err)
	}
	for range 2 { // first without a Raft log file, then with an empty one
		if err := checkLog(dir, "c"); err == nil || !strings.Contains(err.Error(), "the file is missing or empty, but this node belongs to cluster c") {
			t.Error(err)
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(logPath(dir)), 0o700), os.WriteFile(logPath(dir), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// If a crash interrupts a node's first start, the next start completes the bootstrap.
func TestInterruptedBootstrap(t *testing.T) {
	dir := t.TempDir()
	bolt, err := openStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(bolt.SetUint64([]byte("CurrentTerm"), 1), bolt.Close()); err != nil {
		t.Fatal(err)
	}
	halfLog := t.TempDir()
	err = errors.Join(os.Mkdir(filepath.Dir(logPath(halfLog)), 0o700), os.WriteFile(logPath(halfLog)+".tmp", make([]byte, 5000), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{dir, halfLog} {
		n, err := Open(testConfig(dir, "n1", make(chan error, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(n.Register(t.Context(), 1, 1e9), n.Close()); err != nil {
			t.Error(err)
		}
	}
}

// No crash leaves the term of a vote beside the candidate of an earlier one. A second vote for a candidate takes one write.
func TestVoteIsWrittenWithItsTermLast(t *testing.T) {
	bolt, err := openStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer bolt.Close()
	s := newStore(bolt, time.Now, func(err error) { t.Error(err) })
	var onDisk []string
	s.delay = func() { // it runs before each write
		term, _ := bolt.GetUint64([]byte("LastVoteTerm"))
		candidate, _ := bolt.Get([]byte("LastVoteCand"))
		onDisk = append(onDisk, fmt.Sprintf("%d:%s", term, candidate))
	}
	for i, candidate := range []string{"a", "b", "b"} {
		if err := errors.Join(s.SetUint64([]byte("LastVoteTerm"), uint64(2+i)), s.Set([]byte("LastVoteCand"), []byte(candidate))); err != nil {
			t.Fatal(err)
		}
	}
	s.delay()
	if got, want := strings.Join(onDisk, " "), "0: 0:a 2:a 2:b 3:b 4:b"; got != want {
		t.Errorf("the disk has had the votes %q, want %q", got, want)
	}
}

// Open rejects a damaged Raft log with an error that includes recovery instructions.
func TestDamagedLog(t *testing.T) {
	dir := t.TempDir()
	fatal := make(chan error, 1)
	n, err := Open(testConfig(dir, "n1", fatal))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(n.Register(t.Context(), 1, 1e9), n.Close()); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(logPath(dir))
	if err != nil {
		t.Fatal(err)
	}
	for name, damage := range map[string]func([]byte) []byte{
		"garbage":   func(b []byte) []byte { return []byte(strings.Repeat("garbage\n", len(b)/8)) },
		"zeros":     func(b []byte) []byte { return make([]byte, len(b)) },
		"truncated": func(b []byte) []byte { return b[:100] },
		"no pages":  func(b []byte) []byte { return b[:2*os.Getpagesize()] },
		"meta page": func(b []byte) []byte { b[30]++; return b },
	} {
		if err := os.WriteFile(logPath(dir), damage(append([]byte(nil), whole...)), 0o600); err != nil {
			t.Fatal(err)
		}
		n, err := Open(testConfig(dir, "n1", fatal))
		if err == nil {
			t.Errorf("%s: Open succeeded", name)
			_ = n.Close()
			continue
		}
		if !strings.Contains(err.Error(), "cannot be read") || !strings.Contains(err.Error(), "restore the directory from a backup") {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := recoverDir(dir); err == nil {
			t.Errorf("%s: Recover succeeded", name)
		}
	}
	if err := os.WriteFile(logPath(dir), whole, 0o600); err != nil {
		t.Fatal(err)
	}
	if n, err = Open(testConfig(dir, "n1", fatal)); err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "node-id"), []byte("mine\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(testConfig(dir, "n1", fatal)); err == nil || !strings.Contains(err.Error(), "must hold 40 hex digits") {
		t.Error(err)
	}
}

// checkLog accepts an intact Raft log after random appends and deletions at both ends.
func TestCheckIntactLogs(t *testing.T) {
	dir := t.TempDir()
	bolt, err := openStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	first, next := uint64(1), uint64(1)
	for round := range 60 {
		var logs []*raft.Log
		for range 1 + random.IntN(1000) {
			logs = append(logs, &raft.Log{Index: next, Data: make([]byte, random.IntN(200))})
			next++
		}
		logs[0].Data = make([]byte, random.IntN(20_000)) // may exceed one bbolt page, to cover overflow pages
		if err := bolt.StoreLogs(logs); err != nil {
			t.Fatal(err)
		}
		if from := next - random.Uint64N(next-first); random.IntN(3) == 0 && from < next {
			err, next = bolt.DeleteRange(from, next-1), from
		} else if to := first + random.Uint64N(next-first); random.IntN(2) == 0 {
			err, first = bolt.DeleteRange(first, to), to+1
		}
		if err := errors.Join(err, bolt.Set([]byte("key"), []byte("value")), bolt.Close(), checkLog(dir, "")); err != nil {
			t.Fatalf("after round %d, entries %d to %d: %v", round, first, next-1, err)
		}
		if bolt, err = openStore(dir); err != nil {
			t.Fatal(err)
		}
	}
	if err := bolt.Close(); err != nil {
		t.Fatal(err)
	}
}

// checkLog must detect a flipped bit in a key of a branch page. Otherwise bbolt could panic on its
// own goroutine while opening the file, and crash the process.
func TestDamagedBranches(t *testing.T) {
	servertest.Long(t)
	dir := t.TempDir()
	bolt, err := openStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	logs := make([]*raft.Log, 10_000) // enough entries for two levels of branch pages
	for i := range logs {
		logs[i] = &raft.Log{Index: uint64(i) + 1, Data: make([]byte, 50)}
	}
	if err := bolt.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(bolt.Set([]byte("key"), []byte("value")), bolt.Close()); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(logPath(dir))
	if err != nil {
		t.Fatal(err)
	}
	flipped := 0
	for page := 0; page < len(whole); page += os.Getpagesize() {
		const flagsAt, countAt, branch = 8, 10, 1
		count := int(binary.NativeEndian.Uint16(whole[page+countAt:]))
		if binary.NativeEndian.Uint16(whole[page+flagsAt:]) != branch {
			continue
		}
		for at := 0; at < count*8; at += 11 {
			damaged := bytes.Clone(whole)
			damaged[page+pageHeader+count*16+at] ^= 1 << (at % 7)
			if err := os.WriteFile(logPath(dir), damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			if checkLog(dir, "") == nil {
				t.Errorf("byte %d of the keys on page %d: the damage was not detected", at, page/os.Getpagesize())
			}
			flipped++
		}
	}
	if flipped == 0 {
		t.Error("the file has no branch page")
	}
}

// An entry of an unknown type halts the node without changing the state.
func TestUnknownEntryHaltsNode(t *testing.T) {
	fatal := make(chan error, 1)
	n, err := Open(testConfig(t.TempDir(), "n1", fatal))
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Register(t.Context(), 1, 1e9); err != nil {
		t.Fatal(err)
	}
	entry := n.raft.Apply(append([]byte{99, 1}, make([]byte, 16)...), 0)
	_ = entry.Error()
	var unknown *unknownEntryError
	if err := <-fatal; !errors.As(err, &unknown) || unknown.Type != 99 {
		t.Error(err)
	}
	if _, err := n.Propose(t.Context(), NodeAdd{"x"}); err == nil {
		t.Error("Propose succeeded after the halt")
	}
	if applied := n.View().Index; applied >= entry.Index() {
		t.Errorf("entry %d was applied after the halt at %d", applied, entry.Index())
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	// The leader refuses to append an undecodable entry to the Raft log.
	m := &Node{}
	if _, err := m.apply(t.Context(), []byte{99, 1}); err == nil {
		t.Error("an undecodable entry was proposed")
	}
}

func TestConfigIsChecked(t *testing.T) {
	_, err := Open(Config{})
	for _, want := range []string{"no directory", "no name", "no clock", "no source of random bytes", "no logger", "no function for fatal errors", "at least 1"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not contain %q", err, want)
		}
	}
}

// Raft panics if it cannot save a term, which would keep the node from stopping in order.
func TestFailedStoreTakesATermAndNothingElse(t *testing.T) {
	n, err := Open(testConfig(t.TempDir(), "n1", make(chan error, 1)))
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	_ = n.store.begin(0)(errors.New("the disk is gone"))
	if err := n.store.SetUint64([]byte(termKey), 99); err != nil {
		t.Error(err)
	}
	if n.store.Set([]byte(voteCandidateKey), []byte("n2")) == nil || n.store.StoreLog(&raft.Log{Index: 99, Term: 99}) == nil {
		t.Error("the store has taken a vote or an entry")
	}
}
