package server

import (
	"testing"
	"testing/synctest"
	"time"
)

// pacingSpy is a poller that records how a loop uses it.
type pacingSpy struct {
	poller

	gap     time.Duration // how long wait blocks
	ringsAt time.Time     // zero if the alarm is off
	rested  bool
}

func (p *pacingSpy) setAlarm(d time.Duration) {
	if p.ringsAt = (time.Time{}); d > 0 {
		p.ringsAt = time.Now().Add(d)
	}
}

func (p *pacingSpy) wait(rest bool) []pollee {
	p.rested = rest
	<-time.After(p.gap)
	return nil
}

// At any rate, a command has between one and two slowAfter before the alarm. The alarm wakes no thread at a
// low or a high rate, and the loop rests only at a low one.
func TestPacing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spy := new(pacingSpy)
		l := &loop{loops: &loops{started: time.Now()}, poller: spy}
		for _, gap := range []time.Duration{time.Second, 300 * time.Microsecond, 20 * time.Millisecond, slowAfter} {
			spy.gap = gap
			rings := 0
			for range 1000 {
				l.postponeAlarm()
				if left := time.Until(spy.ringsAt); left < slowAfter || left > 2*slowAfter {
					t.Fatalf("a request every %s: the alarm rings after %s", gap, left)
				}
				l.wait()
				if !spy.ringsAt.IsZero() && time.Now().After(spy.ringsAt) {
					rings++
				}
			}
			if rings > 1 || spy.rested != (gap > longPause) {
				t.Errorf("a request every %s: the alarm rang %d times; the loop rests: %t", gap, rings, spy.rested)
			}
		}
	})
}
