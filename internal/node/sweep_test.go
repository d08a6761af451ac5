package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// Each sweep reports its time, which /healthz depends on.
func TestSweepReportsItsTime(t *testing.T) {
	store, err := newBuckets(1<<30, time.Minute, 0, state.ForDisk)
	if err != nil {
		t.Fatal(err)
	}
	swept := make(chan int64)
	done := make(chan struct{})
	go func() {
		defer close(done)
		sweep(t.Context(), store, func() int64 { return 42 }, func(at, _ int64) {
			select {
			case swept <- at:
			case <-t.Context().Done():
			}
		})
	}()
	t.Cleanup(func() { <-done })
	if at := <-swept; at != 42 {
		t.Errorf("swept at %d", at)
	}
}

// A sweep ends early if it finds many keys and nothing to delete.
func TestSweepSome(t *testing.T) {
	rule := limit.Spec{Algorithm: limit.TokenBucket, Limit: 1, Window: int64(time.Hour), Burst: 1}
	const begun = int64(time.Hour)
	for _, test := range []struct {
		name string
		keys int // per slot
		then time.Duration
		most int64 // memory limit in bytes, set after the keys are created
		want int
	}{
		{"few keys", sweepManyKeys / sweepSlots, time.Minute, 1 << 30, sweepSteps * sweepSlots},
		{"many keys", sweepManyKeys/sweepSlots + 1, time.Minute, 1 << 30, sweepSlots},
		{"many expired keys", sweepManyKeys/sweepSlots + 1, 2 * time.Hour, 1 << 30, sweepSteps * sweepSlots},
		{"over the memory limit", 5 * sweepManyKeys / sweepSlots, time.Minute, 1 << 20, sweepSteps * sweepSlots},
	} {
		store, err := newBuckets(1<<30, time.Minute, 0, state.ForDisk)
		if err != nil {
			t.Fatal(err)
		}
		filled := map[uint16]bool{}
		for tag := 0; len(filled) < sweepSteps*sweepSlots; tag++ {
			slot := state.Slot([]byte(strconv.Itoa(tag)))
			if slot >= sweepSteps*sweepSlots || filled[slot] {
				continue
			}
			filled[slot] = true
			for i := range test.keys {
				if _, err := store.Decide(fmt.Appendf(nil, "{%d}%d", tag, i), rule, limit.Request{Cost: 1}, begun); err != nil {
					t.Fatal(err)
				}
			}
		}
		store.SetMaxMemory(test.most)
		if got := sweepSome(store, begun+int64(test.then)); got != test.want {
			t.Errorf("%s: it visited %d slots, want %d", test.name, got, test.want)
		}
	}
}

// The next sweep uses a new --sweep-idle.
func TestConfigSetSweepIdle(t *testing.T) {
	const second = int64(time.Second)
	n := idleNode(t, func() int64 { return 0 })
	store := n.buckets
	rule := limit.Spec{Limit: 10, Window: second, Burst: 10}
	if _, err := store.Decide([]byte("k"), rule, limit.Request{Cost: 1}, 0); err != nil {
		t.Fatal(err)
	}
	if r := store.Sweep(40*second, state.Slots); store.Len() != 1 || r.Deleted != 0 {
		t.Errorf("idle for 40 s of 1m: %+v", r)
	}
	if known, err := n.server.Set("sweep-idle", "30s"); !known || err != nil {
		t.Fatal(known, err)
	}
	if r := store.Sweep(40*second, state.Slots); r.Deleted != 1 {
		t.Errorf("idle for 40 s of 30s: %+v", r)
	}
}

// Evictions are logged once a minute, with the totals since the previous line.
func TestEvictionsAreLogged(t *testing.T) {
	var b bytes.Buffer
	e := evictionLog{log: slog.New(slog.NewTextHandler(&b, nil))}
	const second = int64(time.Second)
	now, s := int64(1e18), state.Stats{MaxMemory: 1 << 30}
	for _, step := range []struct {
		after, used int64
		want        string
	}{
		{0, 0, ""}, {second, 5, "used=5"}, {second, 1, ""}, {57 * second, 1, ""}, {2 * second, 1, "used=3"}, {100 * second, 0, ""}, {second, 2, "used=2"},
	} {
		now += step.after
		s.EvictedNotFull += step.used
		b.Reset()
		e.report(now, s)
		if got := b.String(); !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("after %+v: %q", step, got)
		}
	}
}
