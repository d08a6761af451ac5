package cluster

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// The data lost in a takeover is counted even if the failed node has already registered again.
func TestLossesOfRestartedNode(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		back := all[1].ID()
		all[0].losses.record(back, time.Now(), time.Second, News{Buckets: 1, Units: 7})
		all[0].losses.report(all[0].cfg.Log, [LostAll + 1]int{LostLast: 3}, map[string]bool{back: true})
		if got := all[0].Losses(); got != (Losses{TakenOver: 3, Units: 7}) {
			t.Errorf("%+v", got)
		}
	})
}

// The estimated loss is the dead node's changes per second multiplied by its replication lag.
func TestLosses(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(1_000_000 + ms) }
	var l lossTracker
	for ms := int64(0); ms < 1000; ms += 50 {
		l.record("a", at(ms), 50*time.Millisecond, News{Buckets: 3, Units: 10})
	}
	// This batch starts a new one-second interval and raises the lag of node a to 80 ms.
	l.record("a", at(1000), 80*time.Millisecond, News{Buckets: 3, Units: 10})
	l.record("b", at(1000), 10*time.Millisecond, News{Buckets: 1, Units: 1})
	for _, row := range []struct {
		id   string
		lag  time.Duration
		lost News
	}{
		{"a", 80 * time.Millisecond, News{Buckets: 5, Units: 16}}, // 80 ms at 60 buckets and 200 units per second
		{"a", 0, News{}},
		{"b", 10 * time.Millisecond, News{Buckets: 1, Units: 1}}, // estimates are rounded up
		{"c", 0, News{}},
	} {
		if lag, lost := l.takeEstimate(row.id); lag != row.lag || lost != row.lost {
			t.Errorf("%s lost %s, %+v, want %s, %+v", row.id, lag, lost, row.lag, row.lost)
		}
	}
}
