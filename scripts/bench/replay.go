package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

const goaccessLabel = "JSON report"

func replayRows() []row {
	return []row{
		{software: goaccess, label: goaccessLabel},
		{software: rlserver, label: "replay"},
		{software: rlserver, label: "replay --policies", flags: []string{"--policies", "scripts/bench/limits.yaml"}},
	}
}

// checkGoAccess records the version of GoAccess.
func (b *bench) checkGoAccess(ctx context.Context) error {
	text, err := output(ctx, "", b.programs[goaccess], "--version")
	if err != nil {
		return err
	}
	match := regexp.MustCompile(`^GoAccess - (\S*\d)`).FindStringSubmatch(text)
	if match == nil {
		return fmt.Errorf("%s is not GoAccess", b.programs[goaccess])
	}
	b.setVersion(goaccess, match[1])
	return nil
}

// replay measures what GoAccess and rlserver need to read the same access log of b.keys lines.
func (b *bench) replay(ctx context.Context, rows []row) (string, error) {
	b.logf("writing the log")
	log, err := os.Create(filepath.Join(b.dir, "access.log"))
	if err != nil {
		return "", err
	}
	// The first turn must not compete with writing the log to disk.
	if err := errors.Join(writeAccessLog(ctx, log, b.keys), log.Sync(), log.Close()); err != nil {
		return "", err
	}
	var targets []*target
	for _, r := range rows {
		targets = append(targets, &target{row: r, load: load{pipeline: 1}})
	}
	err = b.alternate(ctx, targets, func(ctx context.Context, t *target) (sample, error) {
		return b.readLog(ctx, t.row, log.Name())
	})
	if err != nil {
		return "", err
	}
	wall := func(s sample) float64 { return s.seconds }
	peer := lookup(targets, goaccess, goaccessLabel)
	return commas(int64(b.keys)) + " lines.\n" + tabulate("program", targets,
		medianOf("wall s", wall),
		medianOf("CPU s", func(s sample) float64 { return s.cpu }),
		medianOf("peak resident MiB", func(s sample) float64 { return s.resident / (1 << 20) }),
		column{"wall × GoAccess", func(t *target) string { return ratioOf(wall, t, peer) }},
		column{"CPU × GoAccess", func(t *target) string { return cpuRatio(t, peer) }}), nil
}

// readLog runs the program of r once. It fails unless the program counts every line of the log.
func (b *bench) readLog(ctx context.Context, r row, log string) (sample, error) {
	out := filepath.Join(b.dir, "out.json")
	args := slices.Concat([]string{"replay", "--json"}, r.flags, []string{log})
	if r.software == goaccess {
		args = []string{log, "--log-format=COMBINED", "-o", out}
	}
	s, report, err := timeProgram(ctx, b.root, b.programs[r.software], args...)
	if err == nil && r.software == goaccess {
		report, err = os.ReadFile(out)
	}
	if err != nil {
		return s, err
	}
	s.requests = float64(b.keys)
	return s, checkCounted(r.software, report, b.keys)
}

// checkCounted fails unless the JSON report of s has a request for each line, and no skipped line.
func checkCounted(s software, report []byte, lines int) error {
	var counts struct{ Requests, Skipped int }
	var err error
	if s == goaccess { // its "requests" is a table of paths
		var theirs struct {
			General struct {
				Valid  int `json:"valid_requests"`
				Failed int `json:"failed_requests"`
			}
		}
		err = json.Unmarshal(report, &theirs)
		counts.Requests, counts.Skipped = theirs.General.Valid, theirs.General.Failed
	} else {
		err = json.Unmarshal(report, &counts)
	}
	if err != nil {
		return fmt.Errorf("reading its report: %w", err)
	}
	if counts.Requests != lines || counts.Skipped != 0 {
		return fmt.Errorf("it counted %d of %d lines and skipped %d", counts.Requests, lines, counts.Skipped)
	}
	return nil
}

// timeProgram runs a program in dir. It returns its duration, CPU time and peak memory, and its
// standard output. The peak can miss the last 5 ms.
func timeProgram(ctx context.Context, dir, name string, args ...string) (sample, []byte, error) {
	var stdout, stderr bytes.Buffer
	cmd := command(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = serverEnv(os.Environ())
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return sample{}, nil, err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	var peak int64
	for {
		// A child's ru_maxrss is at least the peak of its parent, so it cannot replace this polling.
		if n, err := peakBytes(cmd.Process.Pid); err == nil { // it fails once the program has exited
			peak = n
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case err := <-exited:
			if err != nil {
				return sample{}, nil, fmt.Errorf("%w\n%s", err, bytes.TrimSpace(stderr.Bytes()))
			}
			cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			s := sample{seconds: time.Since(began).Seconds(), cpu: cpu.Seconds(), resident: float64(peak)}
			return s, stdout.Bytes(), nil
		}
	}
}
