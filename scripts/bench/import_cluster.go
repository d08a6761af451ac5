package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// importCluster is three nodes and a gateway, by their roles before an import.
type importCluster struct {
	leader    *process
	followers []*process
	gateway   *process
}

func (c importCluster) all() []*process {
	return append([]*process{c.leader, c.gateway}, c.followers...)
}

// startImportCluster starts the processes, and gives them a policy that the load cannot exhaust.
func (b *bench) startImportCluster(ctx context.Context) (c importCluster, err error) {
	nodes, gateways, err := b.startWithGateways(ctx, rlserver, stack{nodes: clusterNodes, gateways: 1})
	if err != nil {
		return c, err
	}
	c.gateway = gateways[0]
	if c.leader, c.followers, err = byRole(ctx, nodes); err != nil {
		return c, err
	}
	if _, err := query(ctx, c.leader.addr, "RL.POLICY.SET", "all", "LIMIT", "100000", "WINDOW", "366d"); err != nil {
		return c, err
	}
	found := func(r reply) bool { return r.field("name") == "all" }
	for _, p := range c.all() {
		if err := p.waitFor(ctx, found, "RL.POLICY.GET", "all"); err != nil {
			return c, err
		}
	}
	return c, nil
}

// reading holds the counters of all processes at one time.
type reading struct {
	at time.Time
	of map[*process]counters
}

type counters struct {
	cpu               float64 // seconds
	resident, peak    int64   // bytes
	lapses, fallbacks float64
}

// readAfter waits for d, and then reads the counters.
func (c importCluster) readAfter(ctx context.Context, d time.Duration) (reading, error) {
	if err := wait(ctx, d); err != nil {
		return reading{}, err
	}
	r := reading{at: time.Now(), of: map[*process]counters{}}
	for _, p := range c.all() {
		var n counters
		var errs [5]error
		n.cpu, errs[0] = cpuSeconds(p)
		n.resident, errs[1] = residentBytes(p.pid)
		n.peak, errs[2] = peakBytes(p.pid)
		n.fallbacks, errs[3] = infoNumber(ctx, p.addr, "fallbacks")
		if p != c.gateway {
			n.lapses, errs[4] = leaseLapses(ctx, p)
		}
		if err := errors.Join(errs[:]...); err != nil {
			return r, err
		}
		r.of[p] = n
	}
	return r, nil
}

// leaseLapses returns how often the node's lease has expired.
func leaseLapses(ctx context.Context, node *process) (lapses float64, err error) {
	status, err := query(ctx, node.addr, "RL.CLUSTER.STATUS")
	if err != nil {
		return 0, err
	}
	_, count, _ := strings.Cut(status.field("lease"), "; ")
	if _, err := fmt.Sscanf(count, "%g lapses", &lapses); err != nil {
		return 0, fmt.Errorf("the lease is %q: %w", status.field("lease"), err)
	}
	return lapses, nil
}
