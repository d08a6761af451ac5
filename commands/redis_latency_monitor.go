package commands

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// LatencyEvent names a kind of operation that the LATENCY command monitors. The set is fixed.
type LatencyEvent string

// The latency events. The first two have the same names in Redis.
const (
	LatencyCommand     LatencyEvent = "command"      // a command without flagFast
	LatencyFastCommand LatencyEvent = "fast-command" // a command with flagFast, or a batch of decisions
	LatencySweep       LatencyEvent = "sweep"        // a step of the sweeper, which deletes idle full buckets
	LatencyEviction    LatencyEvent = "eviction"     // a step of the sweeper in which buckets were evicted
)

// spike is the longest duration of an event within one second.
type spike struct {
	at    int64 // Unix seconds
	nanos int64
}

// maxSpikes is the number of spikes kept per event, as in Redis.
const maxSpikes = 160

// eventHistory holds the recent latency spikes of one event.
type eventHistory struct {
	event  LatencyEvent
	spikes []spike // oldest first, at most maxSpikes
	worst  int64   // the longest duration since the last reset, in nanoseconds
}

// latencyMonitor records, per event, the durations that reach a threshold.
type latencyMonitor struct {
	threshold atomic.Int64 // nanoseconds; 0 disables the monitor

	mu     sync.Mutex
	events []eventHistory // the events that have spikes, sorted by name
}

// Took reports the duration of an event to the LATENCY monitor, which ignores durations below its
// threshold. at is the time of the event in Unix nanoseconds.
func (d *Dispatcher) Took(event LatencyEvent, at, nanos int64) { d.latency.record(event, at, nanos) }

// record stores a duration if it reaches the threshold. It keeps only the longest duration of each
// second. at is in Unix nanoseconds.
func (m *latencyMonitor) record(event LatencyEvent, at, nanos int64) {
	threshold := m.threshold.Load()
	if threshold == 0 || nanos < threshold {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	i, known := m.find(event)
	if !known {
		m.events = slices.Insert(m.events, i, eventHistory{event: event})
	}
	s := &m.events[i]
	s.worst = max(s.worst, nanos)
	if n := len(s.spikes); n > 0 && s.spikes[n-1].at == at/second {
		s.spikes[n-1].nanos = max(s.spikes[n-1].nanos, nanos)
		return
	}
	if len(s.spikes) == maxSpikes {
		s.spikes = s.spikes[:copy(s.spikes, s.spikes[1:])]
	}
	s.spikes = append(s.spikes, spike{at / second, nanos})
}

// find returns the index of event in m.events, or where to insert it. The caller must hold mu.
func (m *latencyMonitor) find(event LatencyEvent) (int, bool) {
	return slices.BinarySearchFunc(m.events, event, func(s eventHistory, name LatencyEvent) int {
		return strings.Compare(string(s.event), string(name))
	})
}

// all returns a deep copy of the recorded events.
func (m *latencyMonitor) all() []eventHistory {
	m.mu.Lock()
	defer m.mu.Unlock()
	events := slices.Clone(m.events)
	for i := range events {
		events[i].spikes = slices.Clone(events[i].spikes)
	}
	return events
}

// reset deletes the named events, or all events if names is empty. It returns their number.
func (m *latencyMonitor) reset(names [][]byte) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := len(m.events)
	m.events = slices.DeleteFunc(m.events, func(s eventHistory) bool {
		return len(names) == 0 || slices.ContainsFunc(names, func(name []byte) bool { return string(name) == string(s.event) })
	})
	return before - len(m.events)
}

// settingLatency names the threshold of the LATENCY monitor in milliseconds; 0 disables it.
const settingLatency = "latency-monitor-threshold"
