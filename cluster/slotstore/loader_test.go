package slotstore

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// slowDir blocks the first ReadAt of its files until resume is closed.
type slowDir struct {
	snapshot.Dir

	first  *atomic.Bool // the first read has begun
	resume chan struct{}
}

func (d slowDir) Open(name string) (snapshot.Input, error) {
	input, err := d.Dir.Open(name)
	return slowInput{input, d}, err
}

type slowInput struct {
	snapshot.Input

	dir slowDir
}

func (i slowInput) ReadAt(b []byte, at int64) (int, error) {
	if i.dir.first.CompareAndSwap(false, true) {
		<-i.dir.resume
	}
	return i.Input.ReadAt(b, at)
}

// While one slot waits for a slow disk, the other slots load on demand, each with its
// record of the data loss.
func TestSlotsDoNotWaitForEachOther(t *testing.T) {
	dir, now := snapshot.Dir(t.TempDir()), int64(1e18)
	clock := func() int64 { return now }
	before := New(newTestBuckets(t, 1<<20), clock)
	disk, found, err := snapshot.Open(snapshot.Config{FS: dir, Store: before.buckets, Reserve: 1}, now)
	if err != nil {
		t.Fatal(err)
	}
	before.open(disk, found)
	before.loadAll()
	disk.Loaded()
	spec := limit.Spec{Algorithm: limit.TokenBucket, Limit: 10, Window: 1e15, Burst: 10}
	keys := []string{"a", "b", "c"}
	slices.SortFunc(keys, func(a, b string) int { return int(state.Slot([]byte(a))) - int(state.Slot([]byte(b))) })
	for _, key := range keys {
		if _, err := before.buckets.Decide([]byte(key), spec, limit.Request{Cost: 3}, now); err != nil {
			t.Fatal(err)
		}
	}
	disk.Tick(now + 1e9) // the last write before a crash

	after := New(newTestBuckets(t, 1<<20), clock)
	slow := slowDir{dir, new(atomic.Bool), make(chan struct{})}
	if disk, found, err = snapshot.Open(snapshot.Config{FS: slow, Store: after.buckets, Reserve: 1}, now); err != nil {
		t.Fatal(err)
	}
	after.open(disk, found)
	all := make(chan struct{})
	go func() {
		defer close(all)
		after.loadAll()
	}()
	waiting := time.NewTicker(time.Millisecond)
	defer waiting.Stop()
	for !slow.first.Load() {
		<-waiting.C
	}
	for _, key := range keys[1:] {
		slot := state.Slot([]byte(key))
		after.Load(slot)
		if d, err := after.buckets.Decide([]byte(key), spec, limit.Request{}, now); err != nil || d.Remaining != 7 {
			t.Errorf("%s: %+v, %v", key, d, err)
		}
		if after.buckets.LossAt(slot) != now {
			t.Errorf("%s: the crash was not recorded", key)
		}
	}
	if after.allLoaded.Load() {
		t.Error("loading is reported as complete while one slot is missing")
	}
	close(slow.resume)
	<-all
	if d, err := after.buckets.Decide([]byte(keys[0]), spec, limit.Request{}, now); err != nil || d.Remaining != 7 || !after.allLoaded.Load() {
		t.Errorf("%s: %+v, %v", keys[0], d, err)
	}
}
