package cluster

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// logView gives read access to the Raft state: a member's own, or the copy that a gateway receives.
type logView interface {
	ID() string // the node ID of this member or gateway
	View() *raftfsm.View
	BusAddr(id string) string
	// Reached returns a channel that is closed when the log entry at index has been applied, and a
	// function that cancels the wait.
	Reached(index uint64) (reached <-chan struct{}, cancel func())
}

// forwarder keeps connections to the members and forwards requests to slot owners. Node and Gateway
// embed it.
type forwarder struct {
	log        logView
	bus        *bus.Bus         // nil on a standalone node
	now        func() time.Time // must be monotonic, because its readings are stored as integers
	multiplier int
	timeout    time.Duration // see Config.ForwardTimeout
	// gateway is true in a gateway, whose peers have only the connection for forwarded
	// requests.
	gateway bool
	// local executes requests for a slot that this node owns. It is nil on a gateway.
	local func(a forwarding, slot uint16, requests []inFlight, hops int)

	callPool sync.Pool // unused *ownerCall values

	lastAwaited atomic.Pointer[awaitedAt] // see Risks
	verdicts    verdicts

	mu     sync.Mutex
	peers  map[string]*peer // by node ID
	closed bool             // set by closePeers; no peer or task may be added afterwards
	tasks  sync.WaitGroup   // goroutines started by spawn

	ctx  context.Context // canceled by Close
	stop context.CancelFunc
}

// ID returns the node's ID of 40 hex digits. A member keeps it for good, and a gateway chooses one at each start.
func (n *forwarder) ID() string { return n.log.ID() }

// spawn runs task on a goroutine that Close waits for. After Close, the task still
// runs, because it must fail its requests.
func (n *forwarder) spawn(task func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		go task()
		return
	}
	n.tasks.Go(task)
}

// scaled multiplies a timeout or interval by --raft-multiplier.
func (n *forwarder) scaled(d time.Duration) time.Duration { return d * time.Duration(n.multiplier) }

// forwardTimeout returns how long a forwarded request waits for the owner's reply. A node that is drained for being
// slow waits longer, or every caller that ignores its health check would get the fallback.
func (n *forwarder) forwardTimeout() time.Duration {
	if n.must(activity.Patient) {
		return max(n.usualTimeout(), n.scaled(handoverWait))
	}
	return n.usualTimeout()
}

func (n *forwarder) usualTimeout() time.Duration { return cmp.Or(n.timeout, n.scaled(decideTimeout)) }
