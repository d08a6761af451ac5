package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
)

// newKeys measures the CPU time and the memory that it takes to create keys in an empty server.
func (b *bench) newKeys(ctx context.Context, rows []row) (string, error) {
	var targets []*target
	for _, r := range rows {
		targets = append(targets, &target{row: r, load: load{pipeline: usualPipeline, requests: b.keys}})
	}
	err := b.alternate(ctx, targets, b.createKeys)
	if err != nil {
		return "", err
	}
	return b.keysLine("new") + results(pipelineTitle(usualPipeline), targets, over(targets, redis, "INCREX"),
		medianOf("resident bytes per key", func(s sample) float64 { return s.resident / s.keys })), nil
}

// createKeys takes a turn on a new server. The sample has the growth of its resident memory.
func (b *bench) createKeys(ctx context.Context, of *target) (s sample, err error) {
	t, err := b.startRow(ctx, of.row)
	if err != nil {
		return s, err
	}
	defer func() {
		b.stopAll()
		err = errors.Join(err, os.RemoveAll(filepath.Dir(t.servers[0].log)))
	}()
	t.load = of.load
	t.load.source = distinctKeys(t.command)
	before, _, err := t.size(ctx)
	if err != nil {
		return s, err
	}
	if s, err = takeTurn(ctx, t); err != nil {
		return s, err
	}
	if s.resident, s.keys, err = t.size(ctx); err != nil {
		return s, err
	}
	if s.keys != s.requests {
		return s, fmt.Errorf("the server has %.0f of %.0f keys; if it evicted some, pass --rlserver-flags=--max-memory=SIZE", s.keys, s.requests)
	}
	s.resident -= before
	return s, nil
}

// size returns the resident bytes and the number of keys of the target's server.
func (t *target) size(ctx context.Context) (resident, keys float64, err error) {
	bytes, err := residentBytes(t.servers[0].pid)
	if err != nil {
		return 0, 0, err
	}
	count, err := query(ctx, t.servers[0].addr, "DBSIZE")
	if err != nil {
		return 0, 0, err
	}
	keys, err = strconv.ParseFloat(count.text, 64)
	return float64(bytes), keys, err
}

const (
	steadyRate   = 50_000 // new keys per second for each server
	steadyLife   = "5"    // seconds after which a server may delete a key
	steadyRound  = 10     // seconds
	warmUpStep   = 5      // seconds
	maxWarmUp    = 180    // seconds
	warmDeleted  = 0.95   // deletions per new key that end a server's warm-up
	maxImbalance = 0.15   // largest difference between deletions and new keys, as a share of the latter
)

func steadyRows() []row {
	theirs, ours := increx(steadyLife), allow(steadyLife)
	theirs.counter = "expired_keys"
	ours.counter, ours.flags = "buckets_swept", []string{"--sweep-idle", steadyLife + "s"}
	return []row{theirs, ours}
}

// steady measures servers that delete old keys at the rate at which keys arrive. All servers get
// their load at the same time, because a waiting server would delete its keys uncounted.
func (b *bench) steady(ctx context.Context, rows []row) (string, error) {
	var targets []*target
	for _, r := range rows {
		t, err := b.startRow(ctx, r)
		if err != nil {
			return "", err
		}
		t.load = load{source: distinctKeys(r.command), pipeline: usualPipeline, rate: b.scaled(steadyRate)}
		targets = append(targets, t)
	}
	if err := b.warmUp(ctx, targets); err != nil {
		return "", err
	}
	for range b.rounds {
		samples, err := measureTogether(ctx, targets, steadyRound)
		if err != nil {
			return "", err
		}
		for i, t := range targets {
			b.record(t, samples[i])
		}
	}
	for _, t := range targets {
		if share := t.total().countedPerRequest(); share < 1-maxImbalance || share > 1+maxImbalance {
			return "", fmt.Errorf("%s deleted %.2f keys per new key, so its state was not steady", t.name(), share)
		}
	}
	return results(pipelineTitle(usualPipeline), targets, over(targets, redis, "INCREX"),
		column{"deleted per new key", func(t *target) string { return fixed(t.total().countedPerRequest(), 2) }},
		medianOf("keys held", func(s sample) float64 { return s.keys }),
		medianOf("resident MB", func(s sample) float64 { return s.resident / 1e6 })), nil
}

// warmUp sends load until each server has begun to delete keys about as fast as they arrive.
func (b *bench) warmUp(ctx context.Context, targets []*target) error {
	warm := make([]bool, len(targets))
	for range maxWarmUp / warmUpStep {
		samples, err := measureTogether(ctx, targets, warmUpStep)
		if err != nil {
			return err
		}
		for i, s := range samples {
			b.logf("warm-up  %-20s %.2f keys deleted per new key", targets[i].name(), s.countedPerRequest())
			warm[i] = warm[i] || s.countedPerRequest() >= warmDeleted
		}
		if !slices.Contains(warm, false) {
			return nil
		}
	}
	return fmt.Errorf("%s still deletes fewer keys than arrive after %d s", targets[slices.Index(warm, false)].name(), maxWarmUp)
}

// measureTogether sends load to all targets at once for some seconds, and returns their samples.
func measureTogether(ctx context.Context, targets []*target, seconds int) ([]sample, error) {
	samples, errs := make([]sample, len(targets)), make([]error, len(targets))
	var wg sync.WaitGroup
	for i, t := range targets {
		t.load.requests = seconds * t.load.rate
		wg.Go(func() {
			s, err := t.measure(ctx, 0)
			if err == nil {
				s.resident, s.keys, err = t.size(ctx)
			}
			if samples[i] = s; err != nil {
				errs[i] = fmt.Errorf("%s: %w", t.name(), err)
			}
		})
	}
	wg.Wait()
	return samples, errors.Join(errs...)
}
