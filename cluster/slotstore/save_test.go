package slotstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// openTestDisk opens dir for an empty store.
func openTestDisk(t *testing.T, dir string, now int64) (*state.Store, *snapshot.Disk) {
	t.Helper()
	store := newTestBuckets(t, 1<<20)
	disk, _, err := snapshot.Open(snapshot.Config{FS: snapshot.Dir(dir), Store: store, Sync: snapshot.SyncAlways, Reserve: 1}, now)
	if err != nil {
		t.Fatal(err)
	}
	for slot := range uint16(state.Slots) {
		disk.Load(slot, now)
	}
	disk.Loaded()
	return store, disk
}

// A waiting flush runs before the next piece of a snapshot.
func TestFlushRunsBeforeSave(t *testing.T) {
	now := int64(1e18)
	store, disk := openTestDisk(t, t.TempDir(), now)
	if err := disk.BeginSave(now); err != nil {
		t.Fatal(err)
	}
	k := NewPersister(New(store, func() int64 { return now }), DiskConfig{})
	k.flushes = make(chan chan struct{}, 1)
	for disk.Stats().Saves == 0 {
		synced := make(chan struct{})
		k.flushes <- synced
		k.continueSave(disk)
		select {
		case <-synced:
		default:
			t.Fatal("a save step ran before the flush")
		}
	}
}

// All callers get the result when the snapshot ends, and the journal continues meanwhile.
func TestSaveInPieces(t *testing.T) {
	dir, now := filepath.Join(t.TempDir(), "buckets"), int64(1e18)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	store, disk := openTestDisk(t, dir, now)
	var results []string
	recordAs := func(name string) func(error) {
		return func(err error) { results = append(results, fmt.Sprint(name, ": ", err)) }
	}
	stopped := errors.New("it stopped")
	why := func() error { return stopped }

	var s pendingSave
	if s.next() != nil {
		t.Error("no work is pending")
	}
	s.begin(disk, now, recordAs("first"))
	spec := limit.Spec{Algorithm: limit.TokenBucket, Limit: 10, Window: 1e12, Burst: 10}
	for pieces := 0; len(s.waiting) > 0; pieces++ {
		<-s.next()
		if pieces == 3 {
			s.begin(disk, now, recordAs("second"))
			if _, err := store.Decide([]byte("k"), spec, limit.Request{Cost: 1}, now); err != nil {
				t.Fatal(err)
			}
			disk.Write(now)
		}
		disk.GoOn(now)
		if pieces == 3 && disk.Stats().JournalRecords != 1 {
			t.Error("changes are not flushed during a save")
		}
		if s.poll(disk, why); pieces < 3 && len(results) > 0 {
			t.Fatalf("after %d pieces: %s", pieces, results)
		}
	}
	if want := "[first: <nil> second: <nil>]"; fmt.Sprint(results) != want {
		t.Errorf("got %s, want %s", results, want)
	}

	results = nil
	s.begin(disk, now, recordAs("third"))
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	for len(s.waiting) > 0 {
		<-s.next()
		disk.GoOn(now)
		s.poll(disk, why)
	}
	s.begin(disk, now, recordAs("fourth"))
	if len(results) != 2 || results[0] != "third: it stopped" || results[1] == "fourth: <nil>" {
		t.Errorf("results without a directory: %q", results)
	}
}
