package main

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/state"
)

const (
	clusterNodes = 3
	// maxFallbacks is the largest share of requests that may be decided without the key's owner.
	maxFallbacks = 0.001
)

// cluster compares requests that go directly to the key's owner with requests to any node, with a single
// node, and with a Redis Cluster.
func (b *bench) cluster(ctx context.Context, rows []row) (string, error) {
	var targets []*target
	for _, r := range rows {
		if r.software == redis {
			t, err := b.redisCluster(ctx, r)
			if err != nil {
				return "", err
			}
			targets = append(targets, t)
			continue
		}
		// The timeouts are four times the default, because the nodes compete for the cores.
		nodes, _, err := b.startCluster(ctx, r.software, clusterNodes, "--raft-multiplier", "4")
		if err != nil {
			return "", err
		}
		owned, err := keysByOwner(ctx, nodes, b.keys)
		if err != nil {
			return "", err
		}
		r.counter = "fallbacks"
		r.label = "one node"
		alone, err := b.startFilled(ctx, []row{r})
		if err != nil {
			return "", err
		}
		direct := &target{row: r, servers: nodes, load: b.turn(ownedKeys(r.command, owned))}
		anyNode := &target{row: r, servers: nodes, load: b.turn(randomKeys(r.command, b.keys))}
		direct.label, anyNode.label = "direct", "any key on any node"
		if err := b.fill(ctx, anyNode); err != nil {
			return "", err
		}
		targets = append(targets, alone[0], direct, anyNode)
	}
	if err := wait(ctx, 2*tailTime); err != nil {
		return "", err
	}
	text := b.keysLine("existing")
	for _, pipeline := range b.pipelinesOr(usualPipeline, 64) {
		for _, t := range targets {
			t.load.pipeline = pipeline
		}
		if err := b.alternate(ctx, targets, takeTurn); err != nil {
			return "", err
		}
		for _, t := range targets {
			if share := t.total().countedPerRequest(); share > maxFallbacks {
				return "", fmt.Errorf("%s: %.1f %% of the decisions were fallbacks", t.name(), 100*share)
			}
		}
		text += results(pipelineTitle(pipeline), targets,
			over(targets, redis, "INCREX"), over(targets, rlserver, "one node"), over(targets, rlserver, "direct"))
	}
	return text, nil
}

// startCluster starts size nodes and waits until each owns its share of the slots. It also returns
// the flags with which another process finds them.
func (b *bench) startCluster(
	ctx context.Context, s software, size int, more ...string,
) (nodes []*process, join []string, err error) {
	b.logf("starting a cluster of %s", s)
	secret, err := b.writeSecret("secret-" + string(s))
	if err != nil {
		return nil, nil, err
	}
	var buses []string
	for len(buses) < size {
		bus, err := b.spareAddr()
		if err != nil {
			return nil, nil, err
		}
		buses = append(buses, bus)
	}
	peers := strings.Join(buses, ",")
	shared := []string{"--cluster-secret-file", secret, "--peers", peers, "--bootstrap-expect", strconv.Itoa(size)}
	for n, bus := range buses {
		own := []string{"--node-name", fmt.Sprint("node", n+1), "--bus-addr", bus}
		p, err := b.start(ctx, s, slices.Concat(own, shared, more)...)
		if err != nil {
			return nil, nil, err
		}
		nodes = append(nodes, p)
	}
	share := state.Slots / size
	for _, p := range nodes {
		if err := p.waitForStatus(ctx, "ready", "yes"); err != nil {
			return nil, nil, err
		}
		if err := p.waitForStatus(ctx, "slots_owned", strconv.Itoa(share), strconv.Itoa(share+1)); err != nil {
			return nil, nil, err
		}
	}
	return nodes, []string{"--join", peers}, nil
}

// byRole tells the leader from the followers.
func byRole(ctx context.Context, nodes []*process) (leader *process, followers []*process, err error) {
	for _, p := range nodes {
		status, err := query(ctx, p.addr, "RL.CLUSTER.STATUS")
		if err != nil {
			return nil, nil, err
		}
		if status.field("leader") == status.field("node") {
			leader = p
		} else {
			followers = append(followers, p)
		}
	}
	if len(followers) != len(nodes)-1 {
		return nil, nil, errors.New("the leader is changing")
	}
	return leader, followers, nil
}

// writeSecret writes a file with a new secret, and returns its path.
func (b *bench) writeSecret(name string) (string, error) {
	file := filepath.Join(b.dir, name)
	return file, os.WriteFile(file, []byte(cryptorand.Text()+cryptorand.Text()), 0o600)
}

// waitForStatus waits until a field of the node's RL.CLUSTER.STATUS has one of the wanted values.
func (p *process) waitForStatus(ctx context.Context, field string, want ...string) error {
	err := p.waitFor(ctx, func(r reply) bool { return slices.Contains(want, r.field(field)) }, "RL.CLUSTER.STATUS")
	if err != nil {
		return fmt.Errorf("waiting for %s to be %s: %w", field, want[0], err)
	}
	return nil
}

// keysByOwner returns, for each node, those of the first n keys that it owns.
func keysByOwner(ctx context.Context, nodes []*process, n int) ([][]int, error) {
	owners, err := slotOwners(ctx, nodes)
	if err != nil {
		return nil, err
	}
	owned := make([][]int, len(nodes))
	for key := range n {
		node := owners[state.Slot([]byte(keyName(key)))]
		owned[node] = append(owned[node], key)
	}
	return owned, nil
}

// ownedKeys returns a source that chooses uniformly from the keys that the connection's node owns.
func ownedKeys(command []string, owned [][]int) source {
	t := newTemplate(command)
	return func(b []byte, conn int) []byte {
		keys := owned[conn%len(owned)]
		return t.append(b, keys[rand.IntN(len(keys))])
	}
}

// slotOwners returns, for each slot, the index of its owner in nodes.
func slotOwners(ctx context.Context, nodes []*process) (owners [state.Slots]int, err error) {
	ranges, err := query(ctx, nodes[0].addr, "CLUSTER", "SLOTS")
	if err != nil {
		return owners, err
	}
	covered := 0
	for _, r := range ranges.elems {
		if len(r.elems) < 3 || len(r.elems[2].elems) < 2 {
			return owners, errors.New("CLUSTER SLOTS: a range without a node")
		}
		first, _ := strconv.Atoi(r.elems[0].text)
		last, _ := strconv.Atoi(r.elems[1].text)
		addr := r.elems[2].elems[0].text + ":" + r.elems[2].elems[1].text
		node := slices.IndexFunc(nodes, func(p *process) bool { return p.addr == addr })
		if node < 0 || last >= state.Slots || first < 0 {
			return owners, fmt.Errorf("CLUSTER SLOTS: slots %d to %d are at %s", first, last, addr)
		}
		for slot := first; slot <= last; slot++ {
			owners[slot] = node
			covered++
		}
	}
	if covered != state.Slots {
		return owners, fmt.Errorf("only %d slots have an owner", covered)
	}
	return owners, nil
}
