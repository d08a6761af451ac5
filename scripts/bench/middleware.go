package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
)

// The programs in apps.
const (
	expressApp = "main.mjs"
	fastAPIApp = "main.py"
)

// warmUpRequests gives Node.js the time to compile what a request runs.
const warmUpRequests = 20_000

// middlewareRows returns rows whose command is a program and its name for a limiter.
func middlewareRows() []row {
	policy := []string{"RL.POLICY.SET", "all", "LIMIT", "1000000000", "WINDOW", "1d"}
	return []row{
		{software: rlserver, label: "in Express", command: []string{expressApp, "rlserver"}, setup: policy},
		{software: expressRateLimit, label: "in Express, node-redis", command: []string{expressApp, "node-redis"}},
		{software: expressRateLimit, label: "in Express, ioredis", command: []string{expressApp, "ioredis"}},
		{software: rlserver, label: "in FastAPI", command: []string{fastAPIApp, "rlserver"}, setup: policy},
		{software: slowapi, label: "in FastAPI", command: []string{fastAPIApp, "headers"}},
		{software: slowapi, label: "in FastAPI, no headers", command: []string{fastAPIApp, "no-headers"}},
	}
}

// middleware measures the CPU time of an application's process for an allowed request.
func (b *bench) middleware(ctx context.Context, rows []row) (text string, err error) {
	cores, err := allowedCores()
	if err != nil || len(cores) < 2 {
		return "", errors.Join(errors.New("this suite needs two cores"), err)
	}
	defer func() { err = errors.Join(err, runOn(ctx, cores)) }()
	if err := runOn(ctx, cores[1:]); err != nil {
		return "", err
	}
	b.logf("installing the applications")
	if _, err := output(ctx, b.root, "scripts/bench/apps/install"); err != nil {
		return "", err
	}
	text, err = output(ctx, b.root, "sh", "-c", `echo "Node.js $(node -p process.versions.node), $(.cache/python/bin/python -V)."`)
	if err != nil {
		return "", err
	}
	var targets []*target
	for _, r := range rows {
		t, err := b.startApplication(ctx, r, cores[0])
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.name(), err)
		}
		targets = append(targets, t)
	}
	ours := column{"rlserver × this row", func(t *target) string {
		i := slices.IndexFunc(targets, func(o *target) bool { return o.software == rlserver && o.command[0] == t.command[0] })
		if i < 0 {
			return none
		}
		return cpuRatio(targets[i], t)
	}}
	for _, conns := range []int{1, 4, 64} {
		if err := b.loadTogether(ctx, targets, conns); err != nil {
			return "", err
		}
		text += tabulate(fmt.Sprint("connections: ", conns), targets, column{cpuPerRequest, cpuCell}, ours)
	}
	return text, nil
}

// loadTogether replaces the samples of the targets. They get their load at the same time, so that they all
// see the same noise, which between turns is larger than their differences.
func (b *bench) loadTogether(ctx context.Context, targets []*target, conns int) error {
	for _, t := range targets {
		t.samples = nil
	}
	for range b.rounds {
		samples, errs := make([]sample, len(targets)), make([]error, len(targets))
		var loads sync.WaitGroup
		for i, t := range targets {
			loads.Go(func() {
				samples[i], errs[i] = t.measureWork(ctx, 0, func() (int, error) { return getItems(ctx, t.servers[0], conns) })
			})
		}
		loads.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
		for i, t := range targets {
			b.record(t, samples[i])
		}
	}
	return nil
}

// startApplication starts the application of r on a core, and its rlserver or Redis, and warms them up.
func (b *bench) startApplication(ctx context.Context, r row, core string) (*target, error) {
	storeRow := r
	if r.setup == nil {
		storeRow.software = redis
	}
	store, err := b.startRow(ctx, storeRow)
	if err != nil {
		return nil, err
	}
	program, limiter := r.command[0], r.command[1]
	interpreter := "node"
	if program == fastAPIApp {
		interpreter = filepath.Join(b.root, ".cache/python/bin/python")
	}
	app, err := launch(ctx, b.dir, "taskset", func(_, _, port string) []string {
		return []string{"-c", core, interpreter, filepath.Join(b.root, ".cache/bench", program), limiter, store.servers[0].addr, port}
	})
	if err != nil {
		return nil, err
	}
	b.running = append(b.running, app)
	if err := app.waitForListener(ctx, app.addr); err != nil {
		return nil, err
	}
	for left := b.scaled(warmUpRequests); left > 0; {
		sent, err := getItems(ctx, app, 4)
		if err != nil {
			return nil, err
		}
		left -= sent
	}
	return &target{row: r, servers: []*process{app}, load: load{pipeline: 1}}, nil
}

// getItems sends requests for eight seconds, and returns their number. It fails unless all are allowed.
func getItems(ctx context.Context, app *process, conns int) (int, error) {
	report, err := output(ctx, "", "wrk", "-t1", fmt.Sprint("-c", conns), "-d8", "--timeout=8s", "http://"+app.addr+"/items")
	if err != nil {
		return 0, err
	}
	match := regexp.MustCompile(`([1-9]\d*) requests in .*\nRequests/sec`).FindStringSubmatch(report)
	if match == nil {
		return 0, fmt.Errorf("requests have failed or were denied:\n%s%s", report, app.logTail())
	}
	return strconv.Atoi(match[1])
}
