package commands

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/resp"
)

type commandStats struct {
	calls    decide.Counter
	times    runTimes
	rejected atomic.Uint64 // calls refused before running, such as for arity or permissions
	failed   atomic.Uint64 // calls that ran and returned an error
}

// maxErrorCodes limits the distinct error codes that are counted, so that clients cannot make the
// map grow without bound.
const maxErrorCodes = 32

// errorStats counts error replies.
type errorStats struct {
	mu     sync.Mutex
	byCode map[string]uint64
}

func (t *errorStats) count(text string) {
	code, _, _ := strings.Cut(text, " ")
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byCode == nil {
		t.byCode = make(map[string]uint64)
	}
	if _, known := t.byCode[code]; known || len(t.byCode) < maxErrorCodes {
		t.byCode[code]++
	}
}

// resetStats resets the counters of commands and errors. It keeps the decision counters, so that
// monitoring sees no gaps.
func (d *Dispatcher) resetStats() {
	for _, e := range d.entries {
		e.stats.calls.Reset()
		e.stats.times.reset()
		e.stats.rejected.Store(0)
		e.stats.failed.Store(0)
	}
	d.errorStats.mu.Lock()
	defer d.errorStats.mu.Unlock()
	clear(d.errorStats.byCode)
}

// rate measures commands per second between calls of INFO.
type rate struct {
	mu    sync.Mutex
	at    int64
	count uint64
	last  uint64
}

// perSecond returns the growth of count per second since the previous sample. If that sample is
// less than a second old, it returns the previous rate.
func (r *rate) perSecond(now int64, count uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch elapsed := now - r.at; {
	case r.at == 0 || count < r.count:
		r.at, r.count, r.last = now, count, 0
	case elapsed >= second:
		r.last = (count - r.count) * 1000 / uint64(elapsed/millisecond)
		r.at, r.count = now, count
	}
	return r.last
}

// CommandCount holds the INFO commandstats counters of one command.
type CommandCount struct {
	Name     string // such as `ping` or `client|list`
	Calls    uint64
	Rejected uint64 // calls refused before running, such as for arity or permissions
	Failed   uint64 // calls that ran and returned an error
}

// CommandCounts returns the counters of every command, subcommand and alias, sorted by name. CONFIG
// RESETSTAT sets them to 0.
func (d *Dispatcher) CommandCounts() []CommandCount {
	counts := make([]CommandCount, len(d.entries))
	for i, e := range d.entries {
		counts[i] = CommandCount{e.fullName, e.stats.calls.Load(), e.stats.rejected.Load(), e.stats.failed.Load()}
	}
	return counts
}

// ErrorCounts returns the numbers of error replies by their first word, for at most maxErrorCodes of those.
// CONFIG RESETSTAT deletes them.
func (d *Dispatcher) ErrorCounts() map[string]uint64 {
	d.errorStats.mu.Lock()
	defer d.errorStats.mu.Unlock()
	return maps.Clone(d.errorStats.byCode)
}

// Commands without flagFast are timed on every call. Reading the clock is too expensive for
// decisions and other fast commands, so only a sample of them is timed. In addition, each batch of
// decisions is timed once, just before its replies are sent.

// sampleEvery is the sampling interval for timing fast commands: calls 1, 65, 129 and so on are
// timed. Calls are counted per command name and counter shard.
const sampleEvery = 64

// runTimes aggregates the durations of one command's timed calls.
type runTimes struct {
	runs    atomic.Uint64
	nanos   atomic.Int64
	buckets [histogramBuckets]atomic.Uint64 // histogram counts, not cumulative
}

// histogramBuckets is the size of a latency histogram. As in Redis, the upper bounds are about 1,
// 2, 4, ... microseconds. The last bucket is unbounded.
const histogramBuckets = 21

// histogramBound returns the upper bound of a latency histogram's bucket in nanoseconds, as Redis
// reports it. Redis stores durations with seven bits of precision, so a bound is 1/128 above a power
// of two. The last bound lacks that margin, because Redis caps durations at one second.
func histogramBound(bucket int) int64 {
	power := int64(1024) << bucket
	if bucket == histogramBuckets-1 {
		return power - 1
	}
	return power + power/128 - 1
}

func (t *runTimes) add(nanos int64) {
	bucket := 0
	for bucket < histogramBuckets-1 && nanos > histogramBound(bucket) {
		bucket++
	}
	t.runs.Add(1)
	t.nanos.Add(nanos)
	t.buckets[bucket].Add(1)
}

func (t *runTimes) reset() {
	t.runs.Store(0)
	t.nanos.Store(0)
	for i := range t.buckets {
		t.buckets[i].Store(0)
	}
}

// usec estimates the total microseconds of all calls from the average of the timed calls.
func (t *runTimes) usec(calls uint64) int64 {
	runs := t.runs.Load()
	if runs == 0 {
		return 0
	}
	return int64(float64(t.nanos.Load()) / float64(runs) * float64(calls) / 1000)
}

// timed runs a command, and records its duration for INFO, LATENCY and SLOWLOG.
func (c *Call) timed(e *entry) error {
	started := c.d.node.Clock()
	err := e.Run(c)
	took := max(c.d.node.Clock()-started, 0)
	e.stats.times.add(took)
	if e.Flags&flagFast != 0 {
		c.d.latency.record(LatencyFastCommand, c.Now, took)
		return err
	}
	c.d.latency.record(LatencyCommand, c.Now, took)
	c.d.slow.record(c, took)
	return err
}

// timeBatch reports to LATENCY and the engine's OnConfirmed how long the session took for the n
// decisions whose replies it is about to send.
func (d *Dispatcher) timeBatch(s *resp.Session, n int) {
	started := s.Context.(*Call).Now
	took := max(d.node.Clock()-started, 0)
	d.latency.record(LatencyFastCommand, started, took)
	if d.node.OnConfirmed != nil {
		d.node.OnConfirmed(s.ID(), took, n)
	}
}
