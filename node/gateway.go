package node

import (
	"crypto/rand"
	"sync"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
)

// openGateway sets the node up as a gateway, which owns no slots and forwards requests to the
// cluster, and subscribes to the cluster's state. The local buckets are used only if a key's owner
// is unavailable.
func (n *Node) openGateway() (r role, err error) {
	cfg := n.cfg
	if n.buckets, err = newBuckets(min(cfg.MaxMemory, maxFallbackMemory), cfg.SweepIdle, cfg.Bounds().MaxLog, 0); err != nil {
		return r, err
	}
	gateway, err := cluster.OpenGateway(cluster.GatewayConfig{
		Name: cfg.NodeName, Join: cfg.Cluster.Join(), Credentials: cfg.Cluster.Credentials, Dial: n.dialBus, Adopt: n.adoptBus,
		Events: busEvents(n.log), Multiplier: cfg.Cluster.RaftMultiplier, ForwardTimeout: n.opts.Platform.ForwardTimeout,
		Now: n.opts.Platform.Now, Boottime: n.opts.Platform.Boottime, Rand: rand.Reader, Log: n.log, Clock: n.clock,
	})
	if err != nil {
		return r, err
	}
	readOnly := gatewayPolicies{gateway, cfg.Bounds()}
	n.gateway, n.policies, n.records = gateway, readOnly, readOnly
	n.cluster = gateway
	n.domains = gateway.Domains()
	n.closeCluster = sync.OnceValue(func() error {
		gateway.Close()
		return nil
	})
	r.engine = decide.Config{
		Ownership:  gatewayOwnership{gateway},
		Forwarding: n.forwarding(gateway, n.buckets),
		LacksCopy:  gateway.LacksCopy,
		Safeguard:  gateway.Safeguard,
	}
	r.commands = commands.Config{
		Cluster: gatewayAdapter{gateway, cfg.NodeName},
		Gateway: true,
	}
	return r, nil
}
