package commands

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/decide"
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
