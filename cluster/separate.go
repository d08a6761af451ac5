package cluster

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/background"
)

// A node that has run alone keeps its own cluster, whatever --peers and --join say. This file notices that on both sides.
// The bus compares clusters only after it has authenticated the peer, so a stranger causes nothing.

const (
	seedsEvery  = 3 * time.Second // times Config.Multiplier
	separateFor = 3 * seedsEvery  // how long a node of another cluster is remembered
	maxSeparate = 16
)

// separateNodes remembers where nodes of other clusters were met.
type separateNodes struct {
	mu      sync.Mutex
	dialed  map[string]time.Time // by address
	callers map[string]time.Time // by host
}

func (n *Node) noteSeparate(in map[string]time.Time, where string) {
	n.separate.mu.Lock()
	defer n.separate.mu.Unlock()
	if _, known := in[where]; known || len(in) < maxSeparate {
		in[where] = n.now()
	}
}

// Separate returns the addresses in --peers and --join that belong to other clusters. If there are none, it returns
// the hosts from which other clusters have lately called this node.
func (n *Node) Separate() []string {
	n.separate.mu.Lock()
	defer n.separate.mu.Unlock()
	for _, met := range []map[string]time.Time{n.separate.dialed, n.separate.callers} {
		maps.DeleteFunc(met, func(_ string, at time.Time) bool { return n.now().Sub(at) > n.scaled(separateFor) })
		if len(met) > 0 {
			return slices.Sorted(maps.Keys(met))
		}
	}
	return nil
}

// probeSeeds keeps greeting those addresses of --peers and --join that no member has.
func (n *Node) probeSeeds() {
	background.Every(n.ctx, n.scaled(seedsEvery), func() {
		ctx, cancel := context.WithTimeout(n.ctx, n.scaled(statusTimeout))
		defer cancel()
		members := slices.Collect(maps.Values(n.busAddrs()))
		var probes sync.WaitGroup
		for _, addr := range slices.Concat(n.cfg.Bus.Join, n.cfg.Bus.Peers) {
			if !slices.Contains(members, addr) {
				probes.Go(func() { n.probeSeed(ctx, addr) })
			}
		}
		probes.Wait()
	})
}

func (n *Node) probeSeed(ctx context.Context, addr string) {
	c, err := n.bus.Dial(ctx, bus.Target{Addr: addr}, bus.LaneControl)
	if err == nil {
		_ = c.Close()
	} else if bus.OtherCluster(err) {
		n.noteSeparate(n.separate.dialed, addr)
	}
}

// busRefused implements bus.Events.Refused.
func (n *Node) busRefused(addr string, why bus.Reason, err error) {
	if host, _, invalid := net.SplitHostPort(addr); why == bus.ReasonCluster && invalid == nil {
		n.noteSeparate(n.separate.callers, host)
	}
	if report := n.cfg.Bus.Events.Refused; report != nil {
		report(addr, why, err)
	}
}
