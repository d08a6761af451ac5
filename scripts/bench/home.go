package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/state"
)

// homeRate is the requests per second at which the suite home measures the delay.
const homeRate = 10_000

// plainRows returns the same limit for Redis' two limiters and for rlserver.
func plainRows(limit, seconds int) []row {
	units := strconv.Itoa(limit)
	script, builtin, ours := lua(), increx(strconv.Itoa(seconds)), allow(strconv.Itoa(seconds))
	script.command = slices.Concat(script.command[:4], []string{units, strconv.Itoa(1000 * seconds)})
	builtin.command = append(builtin.command, "ENX") // or each request would extend the window
	builtin.command[slices.Index(builtin.command, anyLimit)] = units
	ours.command[slices.Index(ours.command, anyLimit)] = units
	return []row{script, builtin, ours}
}

// home compares three nodes, of which a plain client asks one, with a Redis that survives the loss of a machine.
func (b *bench) home(ctx context.Context, _ []row) (string, error) {
	brief, err := b.compareReplicated(ctx, "100 1s", b.selectRows(plainRows(100, 1)), b.keys, nil)
	if err != nil {
		return "", err
	}
	daily, err := b.compareReplicated(ctx, "1000 1d", b.selectRows(plainRows(1000, 86400)), b.keys/10, b.compareQuiet)
	return brief + daily, err
}

// compareReplicated measures the rows with single requests and with pipelines, and then calls more unless it is nil.
func (b *bench) compareReplicated(
	ctx context.Context, limit string, rows []row, keys int, more func(context.Context, []*target, int) (string, error),
) (text string, err error) {
	defer func() { err = errors.Join(err, b.discardAll()) }()
	var targets []*target
	for _, r := range rows {
		t := &target{row: r, load: b.turn(randomKeys(r.command, keys))}
		if r.software == redis {
			err = b.startSentinels(ctx, t)
		} else {
			err = b.startHome(ctx, t, keys)
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.name(), err)
		}
		fill := load{source: distinctKeys(r.command), pipeline: usualPipeline, requests: keys}
		if _, err := fill.run(ctx, t.servers, r.want); err != nil {
			return "", err
		}
		targets = append(targets, t)
	}
	if err := wait(ctx, 2*tailTime); err != nil { // as in startFilled
		return "", err
	}
	for _, pipeline := range b.pipelinesOr(1, 64) {
		for _, t := range targets {
			t.load.pipeline = pipeline
		}
		if err := b.alternate(ctx, targets, takeTurn); err != nil {
			return "", err
		}
		title := fmt.Sprintf("`%s`, %s keys, %s", limit, commas(int64(keys)), pipelineTitle(pipeline))
		text += results(title, targets, over(targets, redis, lua().label), over(targets, redis, "INCREX"))
	}
	if more == nil {
		return text, nil
	}
	rest, err := more(ctx, targets, keys)
	return text + rest, err
}

// startHome starts three nodes, and asks the first until it owns all slots. The baseline may know no home.
func (b *bench) startHome(ctx context.Context, t *target, keys int) error {
	nodes, _, err := b.startCluster(ctx, t.software, clusterNodes)
	if err != nil {
		return err
	}
	t.servers, t.replicas = nodes[:1], nodes[1:]
	if t.software == baseline {
		return nil
	}
	o := order{Addrs: []string{nodes[0].addr}, Rate: ordinaryRate, Command: t.command, Want: t.want, Keys: rand.Perm(keys)}
	_, err = o.during(ctx, func() error { return nodes[0].waitForStatus(ctx, "slots_owned", strconv.Itoa(state.Slots)) })
	return errors.Join(err, nodes[0].waitForStatus(ctx, "slots_without_replica", "0"))
}

// compareQuiet measures the delay at homeRate, and the CPU time without requests.
func (b *bench) compareQuiet(ctx context.Context, targets []*target, keys int) (string, error) {
	duration := time.Duration(b.scaled(int(b.duration)))
	err := b.alternate(ctx, targets, func(ctx context.Context, t *target) (s sample, err error) {
		o := order{Addrs: []string{t.servers[0].addr}, Rate: homeRate, Command: t.command, Want: t.want, Keys: rand.Perm(keys)}
		var l latency
		s, err = t.measureWork(ctx, 0, func() (_ int, err error) {
			l, err = o.during(ctx, func() error { return wait(ctx, duration/2) })
			return l.Requests, err
		})
		s.latency = l
		return s, err
	})
	if err != nil {
		return "", err
	}
	overRedis := func(title string, value func(sample) float64) column {
		return column{title, func(t *target) string {
			if t.software == redis {
				return none
			}
			return ratioOf(value, t, lookup(targets, redis, "INCREX"))
		}}
	}
	text := tabulate(commas(homeRate)+" requests/s", targets,
		column{cpuPerRequest, cpuCell}, medianOf("p50, ms", sample.p50), overRedis("p50 over INCREX", sample.p50))

	if err := errors.Join(wait(ctx, 2*tailTime), b.measureIdle(ctx, targets, duration)); err != nil {
		return "", err
	}
	percent := func(s sample) float64 { return 100 * s.cpu / s.seconds }
	return text + tabulate("idle", targets, medianOf("% of a core", percent), overRedis("× INCREX", percent)), nil
}

// measureIdle replaces the samples with the CPU time without requests. It watches all targets at once.
func (b *bench) measureIdle(ctx context.Context, targets []*target, duration time.Duration) (err error) {
	note := func(sign float64) {
		for _, t := range targets {
			cpu, _, failure := t.readCounters(ctx)
			t.samples[len(t.samples)-1].cpu += sign * cpu
			err = errors.Join(err, failure)
		}
	}
	for _, t := range targets {
		t.samples = nil
	}
	for round := 0; round < b.rounds && err == nil; round++ {
		for _, t := range targets {
			t.samples = append(t.samples, sample{requests: 1, seconds: duration.Seconds()})
		}
		note(-1)
		err = errors.Join(err, wait(ctx, duration))
		note(1)
	}
	return err
}
