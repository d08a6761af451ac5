package main

import (
	"math"
	"slices"
	"time"
)

// fixedRate is the number of requests per second in the suite latency.
const fixedRate = 10_000

// sockets is the clock and the connections of a load with a fixed rate.
type sockets interface {
	// now returns the time since the load began.
	now() time.Duration
	send(conn int) error
	// receive waits at most until the given time, and calls answered for each reply on one of the
	// connections. It reports whether the load should end.
	receive(conns []int, until time.Duration, answered func(conn int)) (end bool, err error)
}

// sendOnSchedule sends requests at a rate per second, whether or not the earlier ones are answered. It returns the
// seconds from the time at which each was due until its reply. So a stall counts for every request that it
// delays, even if it is the generator that stalls.
func sendOnSchedule(s sockets, rate int) ([]float64, error) {
	const forever = time.Duration(math.MaxInt64)
	interval := time.Second / time.Duration(rate)
	// Filling it now avoids page faults, which can take milliseconds in a virtual machine.
	latencies := slices.Repeat([]float64{0}, 60*rate)[:0]
	var unanswered [connections][]time.Duration // when each request was due
	answered := func(conn int) {
		latencies = append(latencies, (s.now() - unanswered[conn][0]).Seconds())
		unanswered[conn] = slices.Delete(unanswered[conn], 0, 1)
	}
	var waiting []int
	var due time.Duration
	for last := forever; ; { // no request is due after last
		for now := s.now(); due <= now; due += interval {
			if due > last {
				continue
			}
			conn := int(due/interval) % connections
			unanswered[conn] = append(unanswered[conn], due)
			if err := s.send(conn); err != nil {
				return nil, err
			}
		}
		waiting = waiting[:0]
		for conn := range unanswered {
			if len(unanswered[conn]) > 0 {
				waiting = append(waiting, conn)
			}
		}
		if due > last && len(waiting) == 0 {
			return latencies, nil
		}
		end, err := s.receive(waiting, due, answered)
		if err != nil {
			return nil, err
		}
		if end {
			last = min(last, s.now())
		}
	}
}
