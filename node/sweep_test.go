package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/state"
)

// Each sweep reports its time, which /healthz depends on.
func TestSweepReportsItsTime(t *testing.T) {
	store, err := newBuckets(&config.Config{SweepIdle: time.Minute}, 1<<30, state.ForDisk)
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

// The pace of a sweep follows the work that is due.
func TestSweepSome(t *testing.T) {
	const keys, begun = 50_000, int64(time.Hour)
	rule := limit.Spec{Limit: 1, Window: int64(time.Hour), Burst: 1}
	for name, test := range map[string]struct {
		then                time.Duration
		memory              int64 // set after the keys are created
		mostSlots, mostKeys int
	}{
		"nothing is due":        {time.Minute, 1 << 30, sweepBudget / sweepSlotCost, keys},
		"all keys have expired": {2 * time.Hour, 1 << 30, state.Slots, 0},
		"over the memory limit": {time.Minute, 1 << 20, state.Slots, 1 << 20 / 72},
	} {
		store, err := newBuckets(&config.Config{SweepIdle: time.Minute}, 1<<30, 0)
		if err != nil {
			t.Fatal(err)
		}
		for i := range keys {
			if _, err := store.Decide(fmt.Append(nil, i), rule, limit.Request{Cost: 1}, begun); err != nil {
				t.Fatal(err)
			}
		}
		store.SetMaxMemory(test.memory)
		if slots := sweepSome(store, begun+int64(test.then)); slots > test.mostSlots || int(store.Len()) > test.mostKeys {
			t.Errorf("%s: it visited %d slots, and left %d keys", name, slots, store.Len())
		}
	}
}

// Under a steady flood, a key is deleted soon after it may be.
func TestSweepKeepsUpWithAFlood(t *testing.T) {
	const perSecond, life = 30_000, 2 * time.Second
	const perSweep = perSecond * int64(sweepInterval) / int64(time.Second)
	const needed = perSweep * int64(life/sweepInterval)
	store, err := newBuckets(&config.Config{SweepIdle: life}, 1<<30, 0)
	if err != nil {
		t.Fatal(err)
	}
	rule := limit.Spec{Limit: 1, Window: int64(time.Second), Burst: 1}
	for now := time.Hour; now < time.Hour+4*life; now += sweepInterval {
		for i := range perSweep {
			if _, err := store.Decide(fmt.Append(nil, now, i), rule, limit.Request{Cost: 1}, int64(now)); err != nil {
				t.Fatal(err)
			}
		}
		sweepSome(store, int64(now))
	}
	if got := store.Len(); got < needed || got > needed*3/2 {
		t.Errorf("%d keys are stored, and %d are needed", got, needed)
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
