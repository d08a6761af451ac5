package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// turnTime is how long a server gets load in one turn. It is short enough that the turns of
	// a round see similar noise.
	turnTime = 1250 * time.Millisecond
	// tailTime is how long CPU time is still counted after the load. It covers the next write of
	// rlserver's journal.
	tailTime = time.Second
	// usualPipeline is the pipeline length of the suites that measure only one.
	usualPipeline = 16
)

// target is a row with its running servers and its results.
type target struct {
	row
	servers  []*process // several for a cluster
	replicas []*process // get no load, but their CPU time counts
	load     load
	samples  []sample // one per round
}

// sample is the result of one turn.
type sample struct {
	requests float64
	seconds  float64 // duration of the load
	watched  float64 // seconds in which CPU time was counted
	cpu      float64 // CPU seconds of all servers
	counted  float64 // growth of the row's counter
	resident float64 // bytes of memory, in the suites that measure it
	keys     float64 // keys in the server, in the suites that count them
	latency  latency // in the suites that measure it
	cost     cost    // in the suites with fixed rates
}

func (s sample) perSecond() float64         { return s.requests / s.seconds }
func (s sample) cpuPerMillion() float64     { return s.cpu * 1e6 / s.requests }
func (s sample) countedPerRequest() float64 { return s.counted / s.requests }

// The percentiles of the latency, in milliseconds.
func (s sample) p50() float64  { return 1000 * s.latency.P50 }
func (s sample) p99() float64  { return 1000 * s.latency.P99 }
func (s sample) p999() float64 { return 1000 * s.latency.P999 }

// each returns a value of each sample.
func (t *target) each(value func(sample) float64) (xs []float64) {
	for _, s := range t.samples {
		xs = append(xs, value(s))
	}
	return xs
}

// total returns the sum of all samples, without the sizes.
func (t *target) total() (sum sample) {
	for _, s := range t.samples {
		sum.requests += s.requests
		sum.watched += s.watched
		sum.cpu += s.cpu
		sum.counted += s.counted
	}
	return sum
}

// startRow starts an empty server for r.
func (b *bench) startRow(ctx context.Context, r row) (*target, error) {
	p, err := b.start(ctx, r.software, r.flags...)
	if err == nil && r.setup != nil {
		_, err = query(ctx, p.addr, r.setup...)
	}
	if err == nil {
		err = (&deployment{nodes: []*process{p}}).setPolicies(ctx, r.policies)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.name(), err)
	}
	return &target{row: r, servers: []*process{p}}, nil
}

// startFilled starts a server with all keys for each row. Their load requests random keys.
func (b *bench) startFilled(ctx context.Context, rows []row) (targets []*target, err error) {
	for _, r := range rows {
		t, err := b.startRow(ctx, r)
		if err != nil {
			return nil, err
		}
		if err := b.fill(ctx, t); err != nil {
			return nil, err
		}
		t.load = b.turn(randomKeys(r.command, b.keys))
		targets = append(targets, t)
	}
	return targets, wait(ctx, 2*tailTime) // the first turn must not pay for writing the keys to disk
}

// fill creates each key once.
func (b *bench) fill(ctx context.Context, t *target) error {
	b.logf("creating the keys of %s", t.name())
	l := load{source: distinctKeys(t.command), pipeline: usualPipeline, requests: b.keys}
	if _, err := l.run(ctx, t.servers, t.want); err != nil {
		return fmt.Errorf("%s: %w", t.name(), err)
	}
	return nil
}

// turn returns the load for one turn.
func (b *bench) turn(s source) load {
	return load{source: s, pipeline: usualPipeline, duration: time.Duration(b.scaled(int(turnTime)))}
}

// alternate replaces the samples of the targets with one per round, which take returns. Each round
// begins with another target, so that none profits from its position.
func (b *bench) alternate(ctx context.Context, targets []*target, take func(context.Context, *target) (sample, error)) error {
	for _, t := range targets {
		t.samples = nil
	}
	for round := range b.rounds {
		for i := range targets {
			t := targets[(i+round)%len(targets)]
			s, err := take(ctx, t)
			if err != nil {
				return fmt.Errorf("%s: %w", t.name(), err)
			}
			b.record(t, s)
		}
	}
	return nil
}

func (b *bench) record(t *target, s sample) {
	t.samples = append(t.samples, s)
	b.logf("round %d of %d  %-54s pipeline %2d  %9.0f/s  %6.2f CPU s per million",
		len(t.samples), b.rounds, t.name(), t.load.pipeline, s.perSecond(), s.cpuPerMillion())
}

// takeTurn sends the target's load, and counts CPU time until one second (tailTime) after it.
func takeTurn(ctx context.Context, t *target) (sample, error) { return t.measure(ctx, tailTime) }

// measure sends the target's load, and counts CPU time until tail after it.
func (t *target) measure(ctx context.Context, tail time.Duration) (sample, error) {
	return t.measureWork(ctx, tail, func() (int, error) { return t.load.run(ctx, t.servers, t.want) })
}

// measureWork is measure for any work, which returns its number of requests.
func (t *target) measureWork(ctx context.Context, tail time.Duration, work func() (int, error)) (s sample, err error) {
	cpuBefore, countBefore, err := t.readCounters(ctx)
	if err != nil {
		return s, err
	}
	began := time.Now()
	requests, err := work()
	if err != nil {
		return s, err
	}
	s.requests, s.seconds = float64(requests), time.Since(began).Seconds()
	if err := wait(ctx, tail); err != nil {
		return s, err
	}
	cpu, count, err := t.readCounters(ctx)
	s.cpu, s.counted, s.watched = cpu-cpuBefore, count-countBefore, time.Since(began).Seconds()
	return s, err
}

// readCounters returns the CPU seconds and the row's counter, each summed over the servers.
func (t *target) readCounters(ctx context.Context) (cpu, count float64, err error) {
	if t.counter != "" {
		if count, err = infoSum(ctx, t.servers, t.counter); err != nil {
			return 0, 0, err
		}
	}
	cpu, err = cpuSeconds(slices.Concat(t.servers, t.replicas)...)
	return cpu, count, err
}
