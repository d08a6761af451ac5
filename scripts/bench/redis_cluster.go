package main

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/state"
)

// redisCluster returns a filled Redis Cluster of three primaries with a replica each. All six write
// append-only files, and requests go to the key's primary.
func (b *bench) redisCluster(ctx context.Context, r row) (*target, error) {
	b.logf("starting a cluster of %s", redis)
	nodes, err := b.startRedisNodes(ctx)
	if err != nil {
		return nil, err
	}
	primaries, replicas := nodes[:clusterNodes], nodes[clusterNodes:]
	for i, primary := range primaries {
		first, end := i*state.Slots/clusterNodes, (i+1)*state.Slots/clusterNodes
		_, err := query(ctx, primary.addr, "CLUSTER", "ADDSLOTSRANGE", strconv.Itoa(first), strconv.Itoa(end-1))
		if err != nil {
			return nil, err
		}
		id, err := query(ctx, primary.addr, "CLUSTER", "MYID")
		if err != nil {
			return nil, err
		}
		if err := replicas[i].waitFor(ctx, is("OK"), "CLUSTER", "REPLICATE", id.text); err != nil {
			return nil, err
		}
	}
	for _, primary := range primaries {
		if err := primary.waitFor(ctx, contains("cluster_state:ok"), "CLUSTER", "INFO"); err != nil {
			return nil, err
		}
		if err := primary.waitFor(ctx, contains("state=online"), "INFO", "replication"); err != nil {
			return nil, err
		}
	}
	owned, err := keysByOwner(ctx, primaries, b.keys)
	if err != nil {
		return nil, err
	}
	for i, keys := range owned {
		l := load{source: listedKeys(r.command, keys), pipeline: usualPipeline, requests: len(keys)}
		if _, err := l.run(ctx, primaries[i:i+1], r.want); err != nil {
			return nil, err
		}
	}
	return &target{row: r, servers: primaries, replicas: replicas, load: b.turn(ownedKeys(r.command, owned))}, nil
}

// startRedisNodes starts six nodes without slots, and introduces them to each other.
func (b *bench) startRedisNodes(ctx context.Context) (nodes []*process, err error) {
	for range 2 * clusterNodes {
		bus, err := b.spareAddr()
		if err != nil {
			return nil, err
		}
		_, busPort, _ := net.SplitHostPort(bus)
		flags := []string{"--cluster-enabled", "yes", "--cluster-port", busPort}
		p, err := b.start(ctx, redis, slices.Concat(flags, appendOnly())...)
		if err != nil {
			return nil, err
		}
		host, port, _ := net.SplitHostPort(p.addr)
		for _, other := range nodes {
			if _, err := query(ctx, other.addr, "CLUSTER", "MEET", host, port, busPort); err != nil {
				return nil, err
			}
		}
		nodes = append(nodes, p)
	}
	return nodes, nil
}

// contains returns a function that reports whether a reply contains this text.
func contains(text string) func(reply) bool {
	return func(r reply) bool { return strings.Contains(r.text, text) }
}
