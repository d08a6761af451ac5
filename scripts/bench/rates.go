package main

import (
	"context"
	"errors"
	"fmt"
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

	threeSuffix    = ", three descriptors"
	prefetchSuffix = ", PREFETCH"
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
		r.command = append(r.command, "ATTR", "team", "team:##")
	}
	return r
}

// prefetched returns r with PREFETCH on its last policy.
func (r row) prefetched() row {
	r.label += prefetchSuffix
	r.policies = slices.Clone(r.policies)
	r.policies[len(r.policies)-1] += " PREFETCH"
	return r
}

func rateRows() []row {
	behindOne := stack{nodes: clusterNodes, gateways: 1}
	proxied := incr(twemproxy)
	proxied.label, proxied.stack = threeRedis, behindOne
	everybody := limited(withEverybody, behindOne, ratePolicy, monthPolicy, everybodyPolicy)
	return []row{
		limited("one node", stack{nodes: 1}, ratePolicy),
		proxied,
		limited(oneLimit, behindOne, ratePolicy),
		limited(withMonth, behindOne, ratePolicy, monthPolicy),
		limited(withTeam, behindOne, ratePolicy, monthPolicy, teamPolicy),
		everybody, everybody.prefetched(),
		{software: ratelimit, label: grpcRedis, stack: stack{nodes: 1, gateways: 1, grpc: true}},
		{software: ratelimit, label: grpcRedis + threeSuffix, stack: stack{nodes: 1, gateways: 1, grpc: true}},
		{software: rlserver, label: grpcNodes, stack: stack{nodes: clusterNodes, grpc: true}},
		{software: rlserver, label: grpcNodes + threeSuffix, stack: stack{nodes: clusterNodes, grpc: true}},
		limited(idleLabel, stack{nodes: clusterNodes}, ratePolicy),
	}
}

// cost is the part of a sample that only the suites with fixed rates have.
type cost struct {
	gatewayCPU float64 // seconds
	frontCPU   float64 // seconds
	switches   float64
	syscalls   float64 // per request

	packets, bytes float64 // from the gateways to the owner of a shared bucket
}

// rateRun holds what the turns of a suite with fixed rates share.
type rateRun struct {
	*bench
	current  deployment
	canCount bool   // system calls
	notes    string // sentences about what is missing
}

// newRateRun also returns the rows that can be measured.
func (b *bench) newRateRun(ctx context.Context, rows []row) (r *rateRun, kept []row, err error) {
	r = &rateRun{bench: b, canCount: true}
	if _, err := syscallsPerSecond(ctx, 0, &process{pid: os.Getpid()}); err != nil {
		b.logf("%v", err)
		r.canCount = false
		r.note("System calls are not counted, because `perf stat -e %s` fails on this machine.", syscallEvent)
	}
	for _, row := range rows {
		if row.software == ratelimit && b.programs[ratelimit] == "" {
			r.note("The row \"%s\" is left out, because no `--ratelimit` names its program.", row.name())
			continue
		}
		if row.software == baseline {
			if err := r.tryPolicies(ctx, row); errors.Is(err, errReply) {
				r.note("The row \"%s\" is left out, because that program refuses its policies.", row.name())
				continue
			} else if err != nil {
				return nil, nil, err
			}
		}
		kept = append(kept, row)
	}
	return r, kept, nil
}

// tryPolicies sets the policies of a row on a single node.
func (r *rateRun) tryPolicies(ctx context.Context, of row) error {
	return r.deploy(ctx, &r.current, row{software: of.software, stack: stack{nodes: 1}, policies: of.policies})
}

// note adds a sentence to the results, and shows it at once.
func (r *rateRun) note(format string, args ...any) {
	r.logf(format, args...)
	r.notes += fmt.Sprintf(format+"\n", args...)
}

// rates measures what a request costs if requests come one at a time, and what a node costs without any.
func (b *bench) rates(ctx context.Context, rows []row) (string, error) {
	r, rows, err := b.newRateRun(ctx, rows)
	if err != nil {
		return "", err
	}
	var targets []*target
	var idle []row
	for _, row := range rows {
		if row.label == idleLabel {
			idle = append(idle, row)
		} else {
			targets = append(targets, r.targets(row)...)
		}
	}
	if err := b.alternate(ctx, targets, r.turn); err != nil {
		return "", err
	}
	text, err := r.idleTable(ctx, idle)
	return b.keysLine("possible") + r.notes + r.costTables(targets) + ratioTable(b.perSecond, targets) + text, err
}

// targets returns a target for each rate. A row with gRPC gets only the first, because the default's second one
// overloads two cores.
func (r *rateRun) targets(of row) (targets []*target) {
	rates := r.perSecond
	if of.stack.grpc {
		rates = rates[:1]
	}
	for _, rate := range rates {
		targets = append(targets, &target{row: of, load: load{pipeline: 1, rate: rate}})
	}
	return targets
}

// passTime returns how long the measured pass of a turn lasts.
func (r *rateRun) passTime() time.Duration { return time.Duration(r.scaled(int(r.duration))) }

// order returns the load of t for the current deployment.
func (r *rateRun) order(t *target) order {
	return order{
		Addrs: r.current.addrs, Rate: t.load.rate, GRPC: t.stack.grpc, Front: t.stack.front,
		Command: t.command, Want: t.want, Keys: rand.Perm(r.keys),
		ThreeDescriptors: strings.HasSuffix(t.label, threeSuffix),
	}
}

// turn sends the load of t twice. The first pass warms the servers up and then counts their system calls, so that
// the counting adds nothing to the CPU time and the latency of the second.
func (r *rateRun) turn(ctx context.Context, t *target) (sample, error) {
	d := &r.current
	if err := r.deploy(ctx, d, t.row); err != nil {
		return sample{}, err
	}
	o, duration := r.order(t), r.passTime()
	var syscalls float64
	_, err := o.during(ctx, func() (err error) {
		if err = wait(ctx, duration/4); err == nil && r.canCount {
			syscalls, err = syscallsPerSecond(ctx, duration/4, d.all()...)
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
	s.setEffort(before, after)
	fallbacks, err := d.fallbacks(ctx)
	s.counted = fallbacks - fallbacksBefore
	return s, err
}

// effort is what the processes of a deployment have used since their start.
type effort struct {
	nodes, gateways, front float64 // CPU seconds
	switches               tally
}

func (s *sample) setEffort(before, after effort) {
	s.cost = cost{
		gatewayCPU: after.gateways - before.gateways,
		frontCPU:   after.front - before.front,
		switches:   after.switches.since(before.switches),
	}
	s.cpu = after.nodes - before.nodes + s.cost.gatewayCPU + s.cost.frontCPU
}

func (d *deployment) effort() (e effort, err error) {
	var errs [4]error
	e.nodes, errs[0] = cpuSeconds(d.nodes...)
	e.gateways, errs[1] = cpuSeconds(d.gateways...)
	e.front, errs[2] = cpuSeconds(d.front...)
	e.switches, errs[3] = readSwitches(d.all()...)
	return e, errors.Join(errs[:]...)
}
