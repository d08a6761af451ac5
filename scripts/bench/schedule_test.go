package main

import (
	"testing"
	"time"
)

// stalling answers at once, except during the last 50 ms of a second.
type stalling struct {
	clock      time.Duration
	unanswered [connections]int
	generator  bool // the generator stalls, and not the server
}

func (s *stalling) now() time.Duration { return s.clock }

func (s *stalling) send(conn int) error {
	s.unanswered[conn]++
	return nil
}

func (s *stalling) receive(conns []int, until time.Duration, answered func(int)) (bool, error) {
	switch stalled := s.clock >= 950*time.Millisecond && s.clock < time.Second; {
	case stalled && s.generator:
		s.clock = time.Second
	case stalled || len(conns) == 0:
		s.clock = until
	default:
		s.unanswered[conns[0]]--
		answered(conns[0])
	}
	return s.clock >= time.Second, nil
}

func TestStallCountsForEveryRequestThatWasDue(t *testing.T) {
	for _, generator := range []bool{false, true} {
		s := &stalling{generator: generator}
		all, err := sendOnSchedule(s, fixedRate)
		want := latency{Requests: fixedRate + 1, P99: 0.040, P999: 0.049}
		if got := latencyOf(all); err != nil || got != want || s.unanswered != [connections]int{} {
			t.Errorf("stall of the generator %t: got %+v, want %+v: %v", generator, got, want, err)
		}
	}
}
