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
	ringsAt time.Time
}

func (p *pacingSpy) setAlarm(d time.Duration) { p.ringsAt = time.Now().Add(d) }

func (p *pacingSpy) wait() []pollee {
	<-time.After(p.gap)
	return nil
}

// At any rate, a command has between one and two slowAfter before the alarm. The alarm wakes no thread at a
// high rate.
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
				if time.Now().After(spy.ringsAt) {
					rings++
				}
			}
			if rings > 0 && gap <= slowAfter {
				t.Errorf("a request every %s: the alarm rang %d times", gap, rings)
			}
		}
	})
}
