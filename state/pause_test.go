package state

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestPauseInAFullMemory(t *testing.T) {
	s := newStore(t, maxMemory(64<<10))
	flood := func(prefix string) {
		for i := range 5000 {
			mustDecide(t, s, fmt.Sprint(prefix, i), perMinute, take(1), start)
		}
	}
	flood("before")
	if _, err := s.Pause([]byte("k"), perMinute, day, start); err != nil {
		t.Fatal(err)
	}
	flood("after")
	if _, err := s.Pause([]byte("short"), perYear, second, start); err != nil {
		t.Fatal(err)
	}
	flood("again")
	if d := mustDecide(t, s, "short", perYear, take(1), start); d.WaitMS != 1000 {
		t.Errorf("during a short pause: %+v", d)
	}
	s.Sweep(start+day, Slots)
	if d := mustDecide(t, s, "k", perMinute, take(1), start+day); d.WaitMS != 600 {
		t.Errorf("at the end of the pause: %+v", d)
	}
	if _, err := s.Pause(make([]byte, 128<<10), perMinute, day, start); !errors.Is(err, ErrNoRoom) {
		t.Errorf("a key that cannot fit: %v", err)
	}
	checkStore(t, s)
}

func (g *gapTest) pause(spec limit.Spec, length int64) {
	g.Helper()
	if _, err := g.Pause([]byte("k"), spec, length, g.now); err != nil {
		g.Fatalf("%v", err)
	}
}

// expectPause checks how long the key is paused, and how many units of perYear are used afterwards.
func (g *gapTest) expectPause(length, used int64) {
	g.Helper()
	if d := mustDecide(g, g.Store, "k", perYear, limit.Request{Cost: 1, Peek: true}, g.now); d.WaitMS*1e6 != length {
		g.Fatalf("got %+v, want a pause of %d ns", d, length)
	}
	g.now += length
	g.expectUsed(perYear, used)
}

func TestPauseInACopyThatReturns(t *testing.T) {
	s := newStore(t)
	for name, c := range map[string]struct {
		meanwhile    func(g *gapTest)
		length, used int64
	}{
		"nothing":         {func(*gapTest) {}, 10 * second, 100},
		"a charge":        {func(g *gapTest) { mustDecide(g, s, "k", perYear, take(20), start) }, 10 * second, 120},
		"a shorter pause": {func(g *gapTest) { g.pause(perYear, second) }, 10 * second, 101}, // each pause withholds a part of a unit,
		"a longer pause":  {func(g *gapTest) { g.pause(perYear, 20*second) }, 20 * second, 101},
		"a reset":         {func(*gapTest) { s.Reset([]byte("k"), start) }, 0, 0},
		"a flush":         {func(*gapTest) { s.Flush() }, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGapTest(t, s)
			mustDecide(t, s, "k", perYear, take(100), start)
			g.pause(perYear, 10*second)
			failed := g.takeOver(slotCopy{})
			c.meanwhile(g)
			g.merge(failed, failed)
			g.expectPause(c.length, c.used)
			s.Gaps.Set(g.slot, nil, g.now)
			checkStore(t, s)
		})
	}
}

func TestRestoreShortensNoPause(t *testing.T) {
	s := newStore(t)
	for _, c := range []struct{ backupUsed, backupPause, ownUsed, ownPause int64 }{
		{100, 10 * second, 20, second},
		{100, second, 20, 10 * second},
		{20, 10 * second, 100, second},
		{20, second, 100, 10 * second},
	} {
		g := newGapTest(t, s)
		mustDecide(t, s, "k", perYear, take(c.backupUsed), start)
		g.pause(perYear, c.backupPause)
		backup := g.copy()
		s.Reset([]byte("k"), start)
		mustDecide(t, s, "k", perYear, take(c.ownUsed), start)
		g.pause(perYear, c.ownPause)
		if _, err := s.Accounts.Restore(g.slot, backup.records[0], start, RestoreOptions{}); err != nil {
			t.Fatal(err)
		}
		g.expectPause(10*second, 100)
	}
}
