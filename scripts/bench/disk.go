package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// appendOnly returns the flags for Redis' append-only file. Redis must not rewrite it, because the CPU
// time of its child process would not count.
func appendOnly() []string {
	return []string{"--appendonly", "yes", "--appendfsync", "everysec", "--auto-aof-rewrite-percentage", "0"}
}

func diskRows() []row {
	theirs := increx("86400")
	theirs.label, theirs.counter = "INCREX, AOF everysec", "aof_current_size"
	theirs.flags = appendOnly()
	ours := allow("86400")
	ours.counter = "buckets_written_bytes"
	return []row{theirs, ours.withFlags("--sync", "1s"), ours.withFlags("--sync", "always"), ours.withFlags("--sync", "off")}
}

// disk measures a restart after a crash, and the CPU time and the bytes that persistence costs.
func (b *bench) disk(ctx context.Context, rows []row) (string, error) {
	targets, err := b.startFilled(ctx, rows)
	if err != nil {
		return "", err
	}
	var restarts [][]string
	for _, t := range targets {
		if slices.Contains(t.flags, "always") || slices.Contains(t.flags, "off") {
			continue // the mode does not change how a server starts
		}
		first, all := make([]float64, b.rounds), make([]float64, b.rounds)
		for i := range b.rounds {
			if first[i], all[i], err = b.restart(ctx, t); err != nil {
				return "", fmt.Errorf("restarting %s: %w", t.name(), err)
			}
		}
		restarts = append(restarts, []string{t.name(), fixed(median(first), 2), fixed(median(all), 2)})
	}
	if err := b.alternate(ctx, targets, takeTurn); err != nil {
		return "", err
	}
	written := column{"journal bytes per request", func(t *target) string { return digits3(t.total().countedPerRequest()) }}
	return b.keysLine("existing") + results(pipelineTitle(usualPipeline), targets, written) +
		"\n" + table([]string{"restart", "first reply, s", "all keys loaded, s"}, restarts), nil
}

// restart starts a second server on a copy of the files of t, which are as a crash would leave them.
// It returns the seconds until the first reply about a key, and until all keys are loaded.
func (b *bench) restart(ctx context.Context, t *target) (first, all float64, err error) {
	files, again := filepath.Dir(t.servers[0].log), filepath.Join(b.dir, "again")
	if t.software != redis {
		files = filepath.Join(files, "data")
	}
	defer func() { err = errors.Join(err, os.RemoveAll(again)) }()
	if err := os.CopyFS(again, os.DirFS(files)); err != nil {
		return 0, 0, err
	}
	began := time.Now()
	p, err := b.start(ctx, t.software, slices.Concat(t.flags, []string{"--dir", again})...)
	if err != nil {
		return 0, 0, err
	}
	defer p.stop()
	if err := p.waitFor(ctx, is("1"), "EXISTS", anyKey); err != nil {
		return 0, 0, err
	}
	first = time.Since(began).Seconds()
	err = p.waitFor(ctx, is(strconv.Itoa(b.keys)), "DBSIZE")
	return first, time.Since(began).Seconds(), err
}
