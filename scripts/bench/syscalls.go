package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

const syscallEvent = "raw_syscalls:sys_enter"

// syscallsPerSecond counts the system calls of the processes for the time d, which slows them a little.
// It needs perf, and the right to use the kernel's tracepoints.
func syscallsPerSecond(ctx context.Context, d time.Duration, all ...*process) (float64, error) {
	var pids []string
	for _, p := range all {
		pids = append(pids, strconv.Itoa(p.pid))
	}
	// perf counts while cat runs: from before its echo until its input is closed.
	cmd := command(ctx, "perf", "stat", "-x", ";", "-e", syscallEvent, "-p", strings.Join(pids, ","), "--", "cat")
	var report strings.Builder
	cmd.Stderr = &report
	in, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	echo := []byte{'\n'}
	if _, err = in.Write(echo); err == nil {
		_, err = io.ReadFull(out, echo)
	}
	began := time.Now()
	if err == nil {
		err = wait(ctx, d)
	}
	seconds := time.Since(began).Seconds()
	if err := errors.Join(err, in.Close(), cmd.Wait()); err != nil {
		return 0, fmt.Errorf("perf: %w\n%s", err, &report)
	}
	count, err := parseSyscalls(report.String())
	return count / seconds, err
}

// parseSyscalls returns the count in the report of perf stat.
func parseSyscalls(report string) (float64, error) {
	for line := range strings.Lines(report) {
		fields := strings.Split(line, ";")
		if len(fields) < 3 || fields[2] != syscallEvent {
			continue
		}
		if fields[0] == "<not counted>" { // no thread has run
			return 0, nil
		}
		return strconv.ParseFloat(fields[0], 64)
	}
	return 0, fmt.Errorf("perf did not count %s: %s", syscallEvent, report)
}
