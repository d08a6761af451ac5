package commands

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
)

// slowEntry is one command recorded in SLOWLOG.
type slowEntry struct {
	id       int64
	at       int64 // Unix nanoseconds
	duration int64 // nanoseconds
	args     []string
	addr     string
	name     string
}

// SLOWLOG keeps at most this many arguments per command and bytes per argument, as Redis does.
const (
	maxSlowArgs  = 32
	maxSlowBytes = 128
)

// slowlog keeps the latest slow commands. It omits decisions, which take microseconds and would be
// slowed down by reading the clock each time.
type slowlog struct {
	threshold atomic.Int64 // nanoseconds; a negative value disables the log
	keep      atomic.Int64

	mu      sync.Mutex
	next    int64
	entries []slowEntry // newest last; holds up to 2*keep entries, of which the last keep are visible
}

// record adds the running command to the log if duration reaches the threshold.
func (l *slowlog) record(c *Call, duration int64) {
	threshold := l.threshold.Load()
	if threshold < 0 || duration < threshold {
		return
	}
	peer := c.S.Info()
	e := slowEntry{at: c.Now, duration: duration, addr: peer.RemoteAddr, name: peer.Name}
	switch {
	case c.entry.Flags&FlagSecret != 0:
		e.args = []string{c.entry.fullName, redactedArg}
	case c.entry.group.native():
		e.args = shortened(withoutAPIKeys(c.Args))
	default:
		e.args = shortened(c.Args)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e.id = l.next
	l.next++
	l.entries = append(l.entries, e)
	l.trim()
}

// trim keeps only the newest l.keep entries once the slow log has more than twice as many, so that
// it rarely has to copy them. Slices that the method recent has returned remain unchanged.
func (l *slowlog) trim() {
	if keep := int(l.keep.Load()); len(l.entries) > 2*keep {
		l.entries = slices.Clone(l.entries[len(l.entries)-keep:])
	}
}

// recent returns the newest l.keep entries, oldest first.
func (l *slowlog) recent() []slowEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries[max(0, len(l.entries)-int(l.keep.Load())):]
}

func (l *slowlog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// shortened copies args for the slow log, truncated to maxSlowArgs and maxSlowBytes.
func shortened(args [][]byte) []string {
	kept := make([]string, 0, min(len(args), maxSlowArgs))
	for i, arg := range args {
		switch {
		case i == maxSlowArgs-1 && len(args) > maxSlowArgs:
			return append(kept, fmt.Sprintf("... (%d more arguments)", len(args)-i))
		case len(arg) > maxSlowBytes:
			kept = append(kept, fmt.Sprintf("%s... (%d more bytes)", arg[:maxSlowBytes], len(arg)-maxSlowBytes))
		default:
			kept = append(kept, string(arg))
		}
	}
	return kept
}

// The names of the Redis settings that configure SLOWLOG.
const (
	settingSlow     = "slowlog-log-slower-than" // microseconds; -1 disables the log
	settingSlowKept = "slowlog-max-len"
)

// settings returns the slow log's settings for CONFIG GET.
func (l *slowlog) settings() []Setting {
	return []Setting{
		{settingSlow, strconv.FormatInt(slowMicros(l.threshold.Load()), 10)},
		{settingSlowKept, strconv.FormatInt(l.keep.Load(), 10)},
	}
}

func slowMicros(ns int64) int64 {
	if ns < 0 {
		return -1
	}
	return ns / 1000
}

// maxSlowKept is the highest slowlog-max-len. One entry takes up to about 4 KiB.
const maxSlowKept = 10_000

// set changes a setting of the slow log. known is false for any other name.
func (l *slowlog) set(name, value string) (known bool, err error) {
	switch name {
	case settingSlow:
		micros, err := settingNumber(value, -1, math.MaxInt64/1000)
		if err == nil {
			l.threshold.Store(max(micros*1000, -1))
		}
		return true, err
	case settingSlowKept:
		lines, err := settingNumber(value, 0, maxSlowKept)
		if err == nil {
			l.keep.Store(lines)
			l.mu.Lock()
			defer l.mu.Unlock()
			l.trim()
		}
		return true, err
	}
	return false, nil
}

// settingNumber parses an integer between lo and hi. Its errors have the texts of Redis.
func settingNumber(value string, lo, hi int64) (int64, error) {
	n, ok := parseInt([]byte(value))
	switch {
	case !ok:
		return 0, errors.New("argument couldn't be parsed into an integer")
	case n < lo || n > hi:
		return 0, fmt.Errorf("argument must be between %d and %d inclusive", lo, hi)
	}
	return n, nil
}
