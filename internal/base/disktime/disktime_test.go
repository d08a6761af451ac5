package disktime_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/disktime"
)

const ms = time.Millisecond

// watched is a Timer whose owner looks at it regularly.
type watched struct {
	*disktime.Timer

	now time.Time
}

func newWatched() *watched {
	w := &watched{now: time.Unix(1, 0)}
	w.Timer = disktime.New(func() time.Time { return w.now })
	w.Waiting()
	return w
}

func (w *watched) pass(d time.Duration) {
	for ; d > 0; d -= disktime.LookEvery {
		w.now = w.now.Add(min(d, disktime.LookEvery))
		w.Waiting()
	}
}

func TestUsual(t *testing.T) {
	type times = []time.Duration
	for name, c := range map[string]struct {
		calls         times
		syncs         int
		between       time.Duration
		running, want time.Duration
	}{
		"no sync":                    {},
		"one long sync":              {calls: times{8000 * ms}, syncs: 1},
		"one long sync in progress":  {running: 8000 * ms},
		"a long and a short sync":    {calls: times{8000 * ms, ms}, syncs: 1, between: time.Second, want: ms},
		"most are slow":              {calls: times{ms, 300 * ms, 400 * ms}, syncs: 1, between: time.Second, want: 300 * ms},
		"two syncs in each call":     {calls: times{600 * ms, 600 * ms}, syncs: 2, want: 300 * ms},
		"calls without a sync":       {calls: times{600 * ms, 600 * ms}},
		"the second is in progress":  {calls: times{9000 * ms}, syncs: 1, running: 2000 * ms, want: 2000 * ms},
		"old syncs are forgotten":    {calls: times{600 * ms, 600 * ms}, syncs: 1, between: 6 * time.Second},
		"a busy moment counts once":  {calls: append(slices.Repeat(times{ms}, 400), 600*ms, 600*ms), syncs: 1, want: 600 * ms},
		"a third one changes little": {calls: times{ms, ms}, syncs: 1, between: time.Second, running: 5000 * ms, want: ms},
	} {
		w := newWatched()
		for _, took := range c.calls {
			end := w.Begin()
			w.pass(took)
			end(c.syncs)
			w.pass(c.between)
		}
		w.Begin()
		w.pass(c.running)
		if got := w.Usual(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestSyncsOfOneStallCountOnce(t *testing.T) {
	w := newWatched()
	first, second := w.Begin(), w.Begin()
	w.pass(5 * time.Second)
	first(1)
	w.pass(ms)
	second(1)
	if got := w.Usual(); got != 0 {
		t.Errorf("got %s", got)
	}
}

func TestSuspendedProcessHasNotWaited(t *testing.T) {
	w := newWatched()
	w.Begin()
	w.now = w.now.Add(time.Hour)
	if got := w.Waiting(); got != 0 {
		t.Errorf("after the pause: got %s", got)
	}
	w.pass(3 * time.Second)
	if got := w.Waiting(); got != 3*time.Second {
		t.Errorf("3s later: got %s", got)
	}
}
