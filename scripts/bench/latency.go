package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The labels of the suite latency.
const (
	atRest     = "at rest"
	rewriting  = "rewriting its AOF"
	saving     = "writing a snapshot"
	backingUp  = "writing a backup"
	importing  = "importing 100,000 clients"
	blocking   = "loading 100,000 ranges"
	listing    = "listing the usage"
	forwarding = "forwarding, three nodes"
	besideBusy = "beside a busy process"
)

const (
	loadedEntries = 100_000         // clients or ranges
	restTime      = 4 * time.Second // of a turn without work
)

func latencyRows() (rows []row) {
	add := func(r row, labels ...string) {
		for _, r.label = range labels {
			rows = append(rows, r)
		}
	}
	theirs := increx("86400")
	theirs.flags = appendOnly()
	add(theirs, atRest, rewriting)
	add(check(), atRest, saving, backingUp, importing, blocking, listing, forwarding)
	add(theirs, besideBusy)
	add(check(), besideBusy)
	return rows
}

// latency measures the replies at a fixed rate, while the server or the machine does other work.
func (b *bench) latency(ctx context.Context, rows []row) (text string, err error) {
	cores, err := allowedCores()
	if err != nil || len(cores) < 2 {
		return "", errors.Join(errors.New("this suite needs two cores"), err)
	}
	defer func() { err = errors.Join(err, runOn(ctx, cores)) }()
	var targets []*target
	for _, r := range rows {
		targets = append(targets, &target{row: r, load: load{pipeline: 1}})
	}
	err = b.alternate(ctx, targets, func(ctx context.Context, t *target) (sample, error) {
		if t.label == besideBusy || t.label == forwarding {
			return b.latencyTurn(ctx, t.row, cores[:2], cores[:2])
		}
		return b.latencyTurn(ctx, t.row, cores[:1], cores[1:2])
	})
	return b.keysLine("existing") + latencyTable(targets), err
}

// runOn restricts this process, and those that it starts from now on, to the cores.
func runOn(ctx context.Context, cores []string) error {
	_, err := output(ctx, "", "taskset", "-a", "-p", "-c", strings.Join(cores, ","), strconv.Itoa(os.Getpid()))
	return err
}

// latencyTurn measures r with new servers, because even the idle ones of other rows would delay replies.
func (b *bench) latencyTurn(ctx context.Context, r row, generatorCores, serverCores []string) (s sample, err error) {
	defer func() { err = errors.Join(err, b.discardAll()) }()
	if err := runOn(ctx, serverCores); err != nil {
		return s, err
	}
	t, keys, err := b.startForLatency(ctx, r)
	if err != nil {
		return s, err
	}
	if err := runOn(ctx, generatorCores); err != nil {
		return s, err
	}
	if err := b.fill(ctx, t); err != nil {
		return s, err
	}
	work, err := b.prepareWork(ctx, t)
	if err != nil {
		return s, err
	}
	if err := wait(ctx, 2*tailTime); err != nil { // as in startFilled
		return s, err
	}
	o := order{Addrs: []string{t.servers[0].addr}, Rate: fixedRate, Command: t.command, Want: t.want, Keys: keys}
	var l latency
	s, err = t.measureWork(ctx, 0, func() (_ int, err error) {
		l, err = o.during(ctx, work)
		return l.Requests, err
	})
	if s.counted > 0 {
		return s, fmt.Errorf("%.0f decisions were fallbacks", s.counted)
	}
	s.latency, s.seconds = l, s.requests/fixedRate
	return s, err
}

// discardAll stops all servers and deletes their files, which the kernel would write during the next turn.
func (b *bench) discardAll() (err error) {
	all := b.running
	b.stopAll()
	for _, p := range all {
		err = errors.Join(err, os.RemoveAll(filepath.Dir(p.log)))
	}
	return err
}

// startForLatency starts the servers of r, and returns the keys for which the first one is asked.
func (b *bench) startForLatency(ctx context.Context, r row) (t *target, keys []int, err error) {
	if r.label != forwarding {
		t, err = b.startRow(ctx, r)
		return t, rand.Perm(b.keys), err
	}
	nodes, _, err := b.startCluster(ctx, r.software, clusterNodes)
	if err != nil {
		return nil, nil, err
	}
	for _, p := range nodes { // a node knows a policy once it has confirmed it
		if _, err := query(ctx, p.addr, r.setup...); err != nil {
			return nil, nil, err
		}
	}
	if _, err := query(ctx, nodes[0].addr, "RL.SLOT.REBALANCE", "OFF"); err != nil { // or it would become the home
		return nil, nil, err
	}
	owned, err := keysByOwner(ctx, nodes, b.keys)
	if err != nil {
		return nil, nil, err
	}
	r.counter = "fallbacks"
	return &target{row: r, servers: nodes}, slices.Concat(owned[1:]...), nil
}

// prepareWork returns a function that does what the label of t says.
func (b *bench) prepareWork(ctx context.Context, t *target) (work func() error, err error) {
	server := t.servers[0]
	switch t.label {
	case rewriting:
		return func() error { return rewriteAOF(ctx, server) }, nil
	case saving:
		return func() error {
			_, err := query(ctx, server.addr, "RL.SAVE")
			return err
		}, nil
	case backingUp:
		return b.subcommand(ctx, t, "backup", filepath.Join(b.dir, "backup")), nil
	case listing:
		return b.subcommand(ctx, t, "usage", "all", "--format", "csv"), nil
	case importing:
		file, err := b.writeRecords(b.scaled(loadedEntries))
		return b.subcommand(ctx, t, "clients", "import", file), err
	case blocking:
		file := filepath.Join(b.dir, "ranges.txt")
		ranges := newBlocklist(b.scaled(loadedEntries), 0).rangeTexts()
		err = os.WriteFile(file, []byte(strings.Join(ranges, "\n")), 0o600)
		return b.subcommand(ctx, t, "block", "--allow-wide", "--from", file), err
	case besideBusy:
		busy, err := launch(ctx, b.dir, "sh", func(_, _, _ string) []string {
			return []string{"-c", "while :; do :; done"}
		})
		if err != nil {
			return nil, err
		}
		b.running = append(b.running, busy)
	}
	return func() error { return wait(ctx, time.Duration(b.scaled(int(restTime)))) }, nil
}

// subcommand returns a function that runs rlserver with args. It gets only the CPU time that the generator leaves.
func (b *bench) subcommand(ctx context.Context, t *target, args ...string) func() error {
	args = slices.Concat([]string{"--idle", "0", b.programs[t.software]}, args, []string{"--url", t.servers[0].adminURL})
	return func() error {
		var stderr strings.Builder
		cmd := command(ctx, "chrt", args...)
		cmd.Stderr = &stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%w\n%s", err, &stderr)
		}
		return nil
	}
}

func rewriteAOF(ctx context.Context, server *process) error {
	if _, err := query(ctx, server.addr, "BGREWRITEAOF"); err != nil {
		return err
	}
	done := func(r reply) bool { return strings.Contains(r.text, "aof_rewrite_in_progress:0") }
	return server.waitFor(ctx, done, "INFO", "persistence")
}

func withoutWork(t *target) bool {
	return slices.Contains([]string{atRest, forwarding, besideBusy}, t.label)
}

func latencyTable(targets []*target) string {
	ratio := column{"p99 × Redis", func(t *target) string {
		if t.label == besideBusy {
			return ratioOf(sample.p99, t, lookup(targets, redis, besideBusy))
		}
		return ratioOf(sample.p99, t, lookup(targets, redis, atRest))
	}}
	besideRewrite := column{"p99 × Redis' rewrite", func(t *target) string {
		if t.software == redis || withoutWork(t) {
			return none
		}
		return ratioOf(sample.p99, t, lookup(targets, redis, rewriting))
	}}
	duration := column{"work, s", func(t *target) string {
		if withoutWork(t) {
			return none
		}
		return digits3(median(t.each(func(s sample) float64 { return s.seconds })))
	}}
	return tabulate(commas(fixedRate)+" requests/s", targets,
		medianOf("p50, ms", sample.p50), medianOf("p99", sample.p99), medianOf("p99.9", sample.p999), ratio, besideRewrite, duration)
}
