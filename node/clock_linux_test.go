package node

import (
	"testing"
	"time"
)

func TestBootClockFollowsTheKernel(t *testing.T) {
	date, elapsed, boot, calls := 1000*time.Hour, time.Duration(0), time.Hour, 0
	c := bootClock{
		kernel: func() time.Duration { calls++; return boot },
		cheap:  func() (time.Duration, time.Duration) { return date, elapsed },
	}
	for _, step := range []struct {
		name               string
		run, suspend, step time.Duration
		calls              int
	}{
		{name: "the start", calls: 1},
		{name: "running", run: time.Millisecond},
		{name: "a suspend", suspend: time.Minute, calls: 1},
		{name: "running again", run: time.Millisecond},
		{name: "a short suspend", suspend: bootPrecision, calls: 1},
		{name: "a step back", step: -time.Hour, calls: 1},
		{name: "a step forward", step: time.Hour, calls: 1},
		{name: "a hidden suspend", run: bootRecheck, suspend: time.Minute, step: -time.Minute, calls: 1},
	} {
		elapsed += step.run
		boot += step.run + step.suspend
		date += step.run + step.suspend + step.step
		calls = 0
		if got := time.Duration(c.now()); got != boot || calls != step.calls {
			t.Errorf("after %s: %s with %d system calls, want %s with %d", step.name, got, calls, boot, step.calls)
		}
	}
}

func TestBoottimeIsThatOfTheKernel(t *testing.T) {
	clock := newBoottime()
	for range 1000 {
		before, got, after := kernelBoottime(), time.Duration(clock()), kernelBoottime()
		if got < before-bootPrecision || got > after {
			t.Fatalf("%s is not between %s and %s", got, before, after)
		}
	}
}
