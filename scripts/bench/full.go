package main

import (
	"context"
	"fmt"
)

// fullRows returns servers that evict keys beyond the given memory, such as 128mb.
func fullRows(memory string) []row {
	theirs, ours := increx("86400"), allow("86400")
	theirs.flags = []string{"--maxmemory", memory, "--maxmemory-policy", "allkeys-lru"}
	ours.flags = []string{"--max-memory", memory}
	theirs.counter, ours.counter = "evicted_keys", "evicted_keys"
	return []row{theirs, ours}
}

// full measures new keys in servers that have reached their memory limit. A turn also pays for the
// time since the server's last turn, in which it may have finished a snapshot.
//
// A flood needs more CPU and memory than this shows if its keys differ in length, all fall into one slot, or have a
// limit of 1.
func (b *bench) full(ctx context.Context, rows []row) (string, error) {
	var targets []*target
	paid := map[*target]float64{} // CPU seconds
	for _, r := range rows {
		t, err := b.startRow(ctx, r)
		if err != nil {
			return "", err
		}
		t.load = load{source: distinctKeys(r.command), pipeline: usualPipeline, requests: b.keys}
		if err := b.overfill(ctx, t); err != nil {
			return "", fmt.Errorf("%s: %w", t.name(), err)
		}
		if paid[t], err = cpuSeconds(t.servers...); err != nil {
			return "", err
		}
		targets = append(targets, t)
	}
	err := b.alternate(ctx, targets, func(ctx context.Context, t *target) (sample, error) {
		s, err := takeTurn(ctx, t)
		if err != nil {
			return s, err
		}
		cpu, err := cpuSeconds(t.servers...)
		if err != nil {
			return s, err
		}
		s.cpu = cpu - paid[t]
		paid[t] = cpu
		if _, s.keys, err = t.size(ctx); err != nil {
			return s, err
		}
		peak, err := peakBytes(t.servers[0].pid)
		s.resident = float64(peak)
		return s, err
	})
	if err != nil {
		return "", err
	}
	peak := func(t *target) string { return fixed(t.samples[len(t.samples)-1].resident/(1<<20), 0) }
	return commas(int64(b.keys)) + " new keys in each turn.\n" +
		results(pipelineTitle(usualPipeline), targets, over(targets, redis, "INCREX"),
			medianOf("keys held", func(s sample) float64 { return s.keys }),
			column{"peak resident MiB", peak}), nil
}

// overfill sends the target's load until its server evicts keys.
func (b *bench) overfill(ctx context.Context, t *target) error {
	b.logf("filling the memory of %s", t.name())
	for {
		if s, err := t.measure(ctx, 0); err != nil || s.counted > 0 {
			return err
		}
	}
}
