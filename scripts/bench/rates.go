package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"
)

// The labels of the suite rates.
const (
	threeRedis    = "and three Redis"
	oneLimit      = "gateway, one limit"
	withMonth     = "gateway, rate and month"
	withTeam      = "gateway, rate, month and team"
	withEverybody = "gateway, rate, month and everybody"
	grpcRedis     = "and Redis, gRPC"
	grpcNodes     = "three nodes, gRPC"
)

// The load stays far below these limits.
const (
	ratePolicy      = "rate LIMIT 6000 WINDOW 1m"
	monthPolicy     = "month LIMIT 1000000 WINDOW 1mo ALGO fixed-window SCOPE month"
	teamPolicy      = "team LIMIT 600000 WINDOW 1m PER team SCOPE team"
	everybodyPolicy = "everybody LIMIT 60000000 WINDOW 1m PER - SCOPE everybody"
)

// limited returns a row that sends RL.CHECK to a stack with these policies.
func limited(label string, s stack, policies ...string) row {
	r := row{software: rlserver, label: label, stack: s, policies: policies}
	r.command, r.want = []string{"RL.CHECK", anyKey}, wantPolicy("")
	if slices.Contains(policies, teamPolicy) {
		r.command = append(r.command, "ATTR", "team", anyTeam)
	}
	return r
}

func rateRows() []row {
	behindOne := stack{nodes: clusterNodes, gateways: 1}
	proxied := incr(twemproxy)
	proxied.label, proxied.stack = threeRedis, behindOne
	return []row{
		limited("one node", stack{nodes: 1}, ratePolicy),
		proxied,
		limited(oneLimit, behindOne, ratePolicy),
		limited(withMonth, behindOne, ratePolicy, monthPolicy),
		limited(withTeam, behindOne, ratePolicy, monthPolicy, teamPolicy),
		limited(withEverybody, behindOne, ratePolicy, monthPolicy, everybodyPolicy),
		{software: ratelimit, label: grpcRedis, stack: stack{nodes: 1, gateways: 1, grpc: true}},
		{software: rlserver, label: grpcNodes, stack: stack{nodes: clusterNodes, grpc: true}},
	}
}

// cost is the part of a sample that only the suites with fixed rates have.
type cost struct {
	gatewayCPU float64 // seconds
	switches   float64
	syscalls   float64 // per request; NaN if the machine cannot count them
}

// rateRun holds what the turns of a suite with fixed rates share.
type rateRun struct {
	*bench
	current  deployment
	canCount bool   // system calls
	notes    string // sentences about what is missing
}

// newRateRun also returns the rows that can be measured.
func (b *bench) newRateRun(ctx context.Context, rows []row) (*rateRun, []row) {
	r := &rateRun{bench: b, canCount: true}
	if _, err := syscallsPerSecond(ctx, 0, &process{pid: os.Getpid()}); err != nil {
		b.logf("system calls are not counted: %v", err)
		r.canCount = false
		r.notes += "System calls were not counted, because `perf stat -e " + syscallEvent + "` fails on this machine.\n"
	}
	var kept []row
	for _, row := range rows {
		if row.software == ratelimit && b.programs[ratelimit] == "" {
			r.notes += fmt.Sprintf("The row of %s is left out, because no `--ratelimit` names its program.\n", ratelimit)
			continue
		}
		kept = append(kept, row)
	}
	return r, kept
}

// rates measures what a request costs if requests come one at a time.
func (b *bench) rates(ctx context.Context, rows []row) (string, error) {
	r, rows := b.newRateRun(ctx, rows)
	rates := b.perSecond
	if rates == nil {
		rates = []int{3000, 10_000}
	}
	var targets []*target
	for _, row := range rows {
		for _, rate := range rates {
			targets = append(targets, &target{row: row, load: load{pipeline: 1, rate: rate}})
		}
	}
	if err := b.alternate(ctx, targets, r.turn); err != nil {
		return "", err
	}
	text := b.keysLine("possible") + r.notes
	for _, rate := range rates {
		text += costTable(rate, atRate(targets, rate))
	}
	return text + goalTable(rates, targets), nil
}

func atRate(targets []*target, rate int) []*target {
	return slices.DeleteFunc(slices.Clone(targets), func(t *target) bool { return t.load.rate != rate })
}

// turn sends the load of t twice. The first pass warms the servers up and then counts their system calls, so that
// the counting adds nothing to the CPU time and the latency of the second.
func (r *rateRun) turn(ctx context.Context, t *target) (sample, error) {
	d := &r.current
	if err := r.deploy(ctx, d, t.row); err != nil {
		return sample{}, err
	}
	o := order{Addrs: d.addrs, Rate: t.load.rate, GRPC: t.stack.grpc, Command: t.command, Want: t.want, Keys: rand.Perm(r.keys)}
	duration := time.Duration(r.scaled(int(r.duration)))
	syscalls := math.NaN()
	_, err := o.during(ctx, func() (err error) {
		if err = wait(ctx, duration/4); err == nil && r.canCount {
			syscalls, err = syscallsPerSecond(ctx, duration/2, d.all()...)
		}
		return err
	})
	if err != nil {
		return sample{}, err
	}
	s, err := d.measure(ctx, o, duration)
	s.cost.syscalls = syscalls / float64(o.Rate)
	return s, err
}

// measure sends a load for the given time. The sample counts the fallbacks.
func (d *deployment) measure(ctx context.Context, o order, duration time.Duration) (s sample, err error) {
	fallbacksBefore, err := d.fallbacks(ctx)
	if err != nil {
		return s, err
	}
	var before effort
	s.latency, err = o.during(ctx, func() (err error) {
		before, err = d.effort() // only now, because opening the connections is no part of a request
		return errors.Join(err, wait(ctx, duration))
	})
	if err != nil {
		return s, err
	}
	after, err := d.effort()
	if err != nil {
		return s, err
	}
	s.requests = float64(s.latency.Requests)
	s.seconds = s.requests / float64(o.Rate)
	s.cost = cost{gatewayCPU: after.gateways - before.gateways, switches: after.switches.since(before.switches)}
	s.cpu = after.nodes - before.nodes + s.cost.gatewayCPU
	fallbacks, err := d.fallbacks(ctx)
	s.counted = fallbacks - fallbacksBefore
	return s, err
}

// effort is what the processes of a deployment have used since their start.
type effort struct {
	nodes, gateways float64 // CPU seconds
	switches        switches
}

func (d *deployment) effort() (e effort, err error) {
	var errs [3]error
	e.nodes, errs[0] = cpuSeconds(d.nodes...)
	e.gateways, errs[1] = cpuSeconds(d.gateways...)
	e.switches, errs[2] = readSwitches(d.all()...)
	return e, errors.Join(errs[:]...)
}

// costTable returns the table for the targets of one rate.
func costTable(rate int, targets []*target, more ...column) string {
	gateway := medianOf("in gateway or proxy", func(s sample) float64 {
		if s.cost.gatewayCPU == 0 {
			return math.NaN()
		}
		return 1e6 * s.cost.gatewayCPU / s.requests
	})
	syscalls := column{"system calls", func(t *target) string {
		return strings.Replace(digits3(median(t.each(func(s sample) float64 { return s.cost.syscalls }))), none, "not counted", 1)
	}}
	fallbacks := column{"fallbacks, %", func(t *target) string {
		if total := t.total(); total.counted > 0 {
			return digits3(100 * total.countedPerRequest())
		}
		return none
	}}
	columns := []column{
		{"CPU µs per request", cpuCell},
		gateway,
		medianOf("context switches", func(s sample) float64 { return s.cost.switches / s.requests }),
		syscalls,
		medianOf("p50, ms", sample.p50),
		medianOf("p99", sample.p99),
	}
	return tabulate(commas(int64(rate))+" requests/s", targets, slices.Concat(columns, more, []column{fallbacks})...)
}

// goalTable compares pairs of rows, with a column for each rate.
func goalTable(rates []int, targets []*target) string {
	header := []string{"×"}
	for _, rate := range rates {
		header = append(header, commas(int64(rate))+" requests/s")
	}
	var lines [][]string
	for _, pair := range []struct {
		title     string
		value     func(sample) float64
		label     string
		peer      software // "" if the reference is a row of the same program
		reference string
	}{
		{"CPU with one limit, over twemproxy", sample.cpuPerMillion, oneLimit, twemproxy, threeRedis},
		{"CPU with gRPC, over envoyproxy/ratelimit", sample.cpuPerMillion, grpcNodes, ratelimit, grpcRedis},
		{"p99 with gRPC, over envoyproxy/ratelimit", sample.p99, grpcNodes, ratelimit, grpcRedis},
		{"p50 with a team's limit, over rate and month", sample.p50, withTeam, "", withMonth},
	} {
		for _, s := range []software{rlserver, baseline} {
			line := []string{string(s) + " " + pair.title}
			for _, rate := range rates {
				all := atRate(targets, rate)
				t, reference := lookup(all, s, pair.label), lookup(all, cmp.Or(pair.peer, s), pair.reference)
				if t != nil && reference != nil {
					line = append(line, ratioOf(pair.value, t, reference))
				}
			}
			if len(line) > 1 {
				lines = append(lines, line)
			}
		}
	}
	return "\n" + table(header, lines)
}
