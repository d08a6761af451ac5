package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// cpuSeconds returns the total user and system CPU time that the processes have used.
func cpuSeconds(all ...*process) (float64, error) {
	var sum uint64
	for _, p := range all {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.pid))
		if err != nil {
			return 0, err
		}
		ticks, err := parseStat(string(stat))
		if err != nil {
			return 0, err
		}
		sum += ticks
	}
	hz, err := ticksPerSecond()
	return float64(sum) / hz, err
}

// parseStat returns utime plus stime, in ticks: fields 14 and 15 of /proc/PID/stat. It counts from
// the last ')', because the program name in field 2 may contain spaces and parentheses.
func parseStat(stat string) (uint64, error) {
	end := strings.LastIndexByte(stat, ')')
	if end < 0 {
		return 0, errors.New("/proc stat: no program name")
	}
	fields := strings.Fields(stat[end+1:]) // fields[0] is field 3 of /proc/PID/stat
	if len(fields) < 13 {
		return 0, fmt.Errorf("/proc stat: %d fields after the name", len(fields))
	}
	utime, err := strconv.ParseUint(fields[11], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("/proc stat: utime: %w", err)
	}
	stime, err := strconv.ParseUint(fields[12], 10, 64)
	if err != nil {
		return 0, fmt.Errorf("/proc stat: stime: %w", err)
	}
	return utime + stime, nil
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
	for line := range strings.Lines(status) {
		value, found := strings.CutPrefix(line, field+":")
		if !found {
			continue
		}
		kb, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(value), "kB")), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("/proc status: %w", err)
		}
		return kb << 10, nil
	}
	return 0, errors.New("/proc status: no " + field)
}

// ticksPerSecond returns CLK_TCK, the unit of CPU times in /proc, from the auxiliary vector.
func ticksPerSecond() (float64, error) {
	vector, err := os.ReadFile("/proc/self/auxv")
	if err != nil {
		return 0, err
	}
	return parseTicks(vector)
}

// parseTicks finds AT_CLKTCK in an auxiliary vector, which consists of word-sized type-value pairs.
func parseTicks(vector []byte) (float64, error) {
	const clockTicks = 17
	word := func(b []byte) uint64 {
		if strconv.IntSize == 32 {
			return uint64(binary.NativeEndian.Uint32(b))
		}
		return binary.NativeEndian.Uint64(b)
	}
	const size = strconv.IntSize / 8
	for ; len(vector) >= 2*size; vector = vector[2*size:] {
		if hz := word(vector[size:]); word(vector) == clockTicks && hz > 0 {
			return float64(hz), nil
		}
	}
	return 0, errors.New("/proc auxv: no CLK_TCK")
}
