package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// cpuSeconds returns the total user and system CPU time that the processes have used.
func cpuSeconds(all ...*process) (float64, error) {
	var total time.Duration
	for _, p := range all {
		used, err := cpuTime(p.pid)
		if err != nil {
			return 0, fmt.Errorf("the CPU time of %s: %w", p.name, err)
		}
		total += used
	}
	return total.Seconds(), nil
}

// tally holds a counter of each thread or connection.
type tally map[string]int64

// since returns the growth after an earlier reading, without that of threads or connections that have ended.
func (t tally) since(earlier tally) (total float64) {
	for name, n := range t {
		total += float64(n - earlier[name])
	}
	return total
}

// readSwitches returns the context switches of every thread, because /proc/PID/status counts only the first.
func readSwitches(all ...*process) (tally, error) {
	counts := tally{}
	for _, p := range all {
		paths, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.pid))
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			status, err := os.ReadFile(path)
			if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // the thread has ended
			}
			voluntary, err1 := statusNumber(string(status), "voluntary_ctxt_switches")
			forced, err2 := statusNumber(string(status), "nonvoluntary_ctxt_switches")
			if err := cmp.Or(err, err1, err2); err != nil {
				return nil, err
			}
			counts[path] = voluntary + forced
		}
	}
	return counts, nil
}

// residentBytes returns the resident memory (VmRSS) of a process.
func residentBytes(pid int) (int64, error) { return statusBytes(pid, "VmRSS") }

// peakBytes returns the largest resident memory that a process has had.
func peakBytes(pid int) (int64, error) { return statusBytes(pid, "VmHWM") }

func statusBytes(pid int, field string) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	return parseBytes(string(status), field)
}

func parseBytes(status, field string) (int64, error) {
	kb, err := statusNumber(status, field)
	return kb << 10, err
}

// statusNumber returns a field of a status file in /proc, without its unit.
func statusNumber(status, field string) (int64, error) {
	for line := range strings.Lines(status) {
		value, found := strings.CutPrefix(line, field+":")
		if !found {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(value), "kB")), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("/proc status: %w", err)
		}
		return n, nil
	}
	return 0, errors.New("/proc status: no " + field)
}
