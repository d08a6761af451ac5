package node

import (
	"context"
	"time"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/internal/background"
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// maxFallbackMemory limits the memory, in bytes, of the local buckets with which a node decides
// requests while a key's owner is unavailable.
const maxFallbackMemory = 64 << 20

// clusterClient forwards requests to the owners of their slots (AskAs), and counts the processes
// that divide a limit while an owner is unavailable (Sharers). cluster.Node and cluster.Gateway
// implement it.
type clusterClient interface {
	AskAs(q cluster.Questions, notAsked error)
	Sharers() int
}

// forwarding returns the settings with which a member or a gateway forwards requests to a key's owner.
// fallback holds the buckets for deciding locally if that owner is unavailable.
func (n *Node) forwarding(to clusterClient, fallback *state.Store) *decide.Forwarding {
	return &decide.Forwarding{
		Forwarder:    forwarder{to},
		OnError:      n.cfg.Cluster.Fallback(),
		FallbackKeys: fallback,
		Nodes:        func() int64 { return int64(to.Sharers()) },
	}
}

// startForwarding makes a member execute the requests that other nodes forward to it.
func (n *Node) startForwarding() {
	n.member.ServeDecisions(func(member bool, requests int) cluster.Answerer {
		return n.dispatcher.Answering(member, requests, n.now())
	}, n.cfg.Sync == snapshot.SyncAlways)
}

// chargeInterval is how often a node tries to send the units that its fallback has allowed to their owners.
const chargeInterval = 250 * time.Millisecond

func (n *Node) chargeFallbacks(ctx context.Context) {
	for background.Sleep(ctx, chargeInterval) {
		n.engine.ChargeFallbacks(ctx)
	}
}

// forwarder adapts the cluster to decide.Forwarder.
type forwarder struct{ to clusterClient }

// Ask implements decide.Forwarder. It forwards the requests to the owners of their slots.
func (f forwarder) Ask(q decide.Questions) { f.to.AskAs(q, decide.ErrNotExecuted) }
