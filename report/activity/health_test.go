package activity

import (
	"fmt"
	"math"
	"testing"
	"time"
)

// recordSteady returns the health of a node that allowed 3 and denied 1 request in each second until end.
func recordSteady(name string, begin, end time.Duration) (h Health) {
	var r Recorder
	for now := begin; now <= end; now += time.Second {
		n := uint64((now - begin) / time.Second)
		h = r.Record(func() Health {
			return Health{Node: name, Now: int64(now), Recent: Counters{Allowed: 3 * n, Denied: n}}
		})
	}
	return h
}

func TestHistory(t *testing.T) {
	const now = 2*time.Hour + 5*time.Second
	old := recordSteady("old", 0, now)
	if len(old.Allowed) > historySteps+2 || old.Recent.Denied != 65 {
		t.Errorf("%d steps, and %d recent denials", len(old.Allowed), old.Recent.Denied)
	}
	// The gateway has changed its member, so that two reports of it arrive.
	gateway := Report{Health: []Health{recordSteady("g", now-25*time.Second, now-time.Second)}}
	stale := Report{Health: []Health{recordSteady("g", now-25*time.Second, now-8*time.Second)}}
	wrongClock := recordSteady("ahead", now+time.Hour-15*time.Second, now+time.Hour)

	all := Merge(stale, roundTrip(t, Report{Health: []Health{old, wrongClock}}), gateway, stale)
	first, steps := all.History(int64(now))
	if want := int64(105 * time.Minute); first.UnixNano() != want {
		t.Errorf("the history begins at %d, want %d", first.UnixNano(), want)
	}
	for i, step := range steps {
		nodes := uint64(max(1, i-(historySteps-4)))
		if step.Allowed != 30*nodes || step.Denied != 10*nodes {
			t.Errorf("step %d has %+v, want the decisions of %d nodes", i, step, nodes)
		}
	}
}

func TestRecorderSurvivesAClockThatJumps(t *testing.T) {
	var r Recorder
	var h Health
	for i, now := range []time.Duration{time.Hour, time.Minute, 1000 * time.Hour, 1000 * time.Hour} {
		h = r.Record(func() Health { return Health{Now: int64(now), Recent: Counters{Panics: uint64(i)}} })
	}
	if len(h.Allowed) != historySteps+2 || h.Recent.Panics != 1 {
		t.Errorf("%d steps, and the recent counters %+v", len(h.Allowed), h.Recent)
	}
}

func TestEncodeKeepsTheMembersHealth(t *testing.T) {
	const most = math.MaxInt64
	largest := Health{
		StartedAt: most, Now: most, Keys: most, Memory: most, MemoryLimit: most, Connections: most,
		Recent: Counters{}.since(Counters{1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1}),
	}
	for range historySteps + 2 {
		largest.Allowed = append(largest.Allowed, math.MaxUint32)
	}
	largest.Denied = largest.Allowed
	var r Report
	for i := range 500 {
		largest.Node, largest.Gateway = fmt.Sprint(i), i != 499
		r.Health = append(r.Health, largest)
	}
	if got := roundTrip(t, Merge(r)).Health; len(got) < 2 || got[0].Node != "499" {
		t.Errorf("%d reports are left, and the member's is not the first", len(got))
	}
}
