package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/policy"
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
	forwarded  atomic.Uint64 // the requests of all calls of Ask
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

// peer holds the connections to another member, and its last reported status.
type peer struct {
	control *bus.Client
	lease   *bus.Client
	decide  *bus.Client
	stream  *bus.Client

	breaker   breaker
	presence  presence
	drift     drift
	status    atomic.Pointer[statusReply] // the last one; empty before the first
	condition atomic.Pointer[condition]
}

// monotonic returns the lease clock as a time.Time. Setting the wall clock does not affect it.
func monotonic(boottime func() int64) func() time.Time {
	return func() time.Time { return time.Unix(0, boottime()) }
}

// knownPeer returns the peer with this node ID, or nil if there is none.
func (n *forwarder) knownPeer(id string) *peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.peers[id]
}

// peer returns the peer with this node ID, and creates it if necessary.
func (n *forwarder) peer(id string) (*peer, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[id]; p != nil {
		return p, nil
	}
	if n.closed {
		return nil, bus.ErrClosed
	}
	target := func() bus.Target { return bus.Target{Node: id, Addr: n.log.BusAddr(id)} }
	p := &peer{}
	p.status.Store(&statusReply{})
	for lane, client := range map[bus.Lane]**bus.Client{
		bus.LaneControl: &p.control, bus.LaneLease: &p.lease, bus.LaneDecide: &p.decide, bus.LaneStream: &p.stream,
	} {
		if n.gateway && !bus.RoleGateway.May(lane) {
			continue
		}
		var err error
		if *client, err = n.newClient(lane, target); err != nil {
			p.close()
			return nil, err
		}
	}
	n.peers[id] = p
	return p, nil
}

// close closes all connections to the peer.
func (p *peer) close() {
	for _, c := range []*bus.Client{p.control, p.lease, p.decide, p.stream} {
		if c != nil {
			c.Close()
		}
	}
}

// newClient returns a client with the limits that suit its lane.
func (n *forwarder) newClient(lane bus.Lane, target func() bus.Target) (*bus.Client, error) {
	cfg := bus.DefaultClientConfig()
	cfg.Bus, cfg.Lane, cfg.Target = n.bus, lane, target
	if lane == bus.LaneLease || lane == bus.LaneDecide {
		// These lanes are sensitive to latency, so they drop a connection after a second without a reply.
		cfg.DialTimeout, cfg.SilenceLimit, cfg.LongestPause = n.scaled(time.Second), n.scaled(time.Second), n.scaled(settledEvery/4)
		cfg.Limits.MaxHold = n.scaled(cfg.Limits.MaxHold) + n.timeout
	} else {
		// Calls may be large or wait for the disk. Without a Raft majority, even a healthy peer takes up
		// to serveTimeout to answer a write. That delay must not close the connection.
		cfg.Limits, cfg.SilenceLimit = callLimits(), 2*n.scaled(serveTimeout)
	}
	return bus.NewClient(cfg)
}

// keepPeers keeps a connection to each other member and to the nodes with the IDs in more, and to no others.
func (n *forwarder) keepPeers(log *slog.Logger, more ...string) {
	wanted := map[string]bool{}
	for _, m := range n.log.View().Members() {
		wanted[m.ID] = true
	}
	for _, id := range more {
		wanted[id] = true
	}
	delete(wanted, n.ID())
	delete(wanted, "")
	if err := n.setPeers(wanted); err != nil {
		log.Error("cannot connect to a member", "err", err)
	}
}

// setPeers connects to the wanted members and disconnects from all others.
func (n *forwarder) setPeers(wanted map[string]bool) error {
	var dropped []*peer
	n.mu.Lock()
	for id, p := range n.peers {
		if !wanted[id] {
			dropped = append(dropped, p)
			delete(n.peers, id)
		}
	}
	n.mu.Unlock()
	for _, p := range dropped {
		p.close()
	}
	var errs []error
	for id := range wanted {
		_, err := n.peer(id)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// closePeers closes all peers permanently, and waits for the tasks of spawn.
func (n *forwarder) closePeers() {
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	// setPeers closes peers without holding n.mu, which their callbacks may need.
	_ = n.setPeers(nil) // only opening a peer can fail
	n.tasks.Wait()      // closing the peers has ended the calls that tasks were waiting for
}

// sendToLeader sends a write to the Raft leader; it implements raftfsm.Config.Forward. It does not
// wait for a connection, because the leader may be dead and the caller's retry may find a new one.
func (n *Node) sendToLeader(ctx context.Context, leader raftfsm.Member, request []byte) ([]byte, error) {
	p, err := n.peer(leader.ID)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", policy.ErrNotWritten, err)
	}
	type outcome struct {
		answer []byte
		err    error
	}
	result := make(chan outcome, 1)
	err = p.control.Start(callWrite, request, n.controlTimeout(request), func(answer []byte, err error) {
		result <- outcome{bytes.Clone(answer), err}
	})
	var o outcome
	if err != nil {
		o.err = err
	} else {
		select {
		case o = <-result:
		case <-ctx.Done():
			o.err = ctx.Err()
		}
	}
	switch {
	case o.err == nil:
		return o.answer, nil
	case errors.Is(o.err, bus.ErrNotDone):
		return nil, fmt.Errorf("the leader %s cannot be reached: %w: %w", leader.Name, policy.ErrNotWritten, o.err)
	}
	return nil, fmt.Errorf("the leader %s did not answer: %w: %w", leader.Name, policy.ErrOutcomeUnknown, o.err)
}

// breaker is the circuit breaker for one peer. It opens after breakAfter consecutive failures, and
// requests for the peer then fail at once. While it is open, probes are sent in the background. The
// first answered probe closes the breaker, but a single failure opens it again.
type breaker struct {
	failures atomic.Int32
	probing  atomic.Bool
	late     lateness
}

const (
	breakAfter = 5
	probeEvery = 50 * time.Millisecond
)

// closed reports whether the circuit breaker lets requests through.
func (b *breaker) closed() bool { return b.failures.Load() < breakAfter }

// record counts the result of a call. bus.ErrNotDone does not count as a failure, because it causes
// no wait: the peer refused the call, or there is no connection.
func (b *breaker) record(err error) {
	switch {
	case err == nil:
		if b.failures.Load() != 0 { // avoid writing to a cache line that all callers share
			b.failures.Store(0)
		}
	case !errors.Is(err, bus.ErrNotDone):
		b.failures.Add(1)
		b.late.note()
	}
}

// probe pings a peer in the background until it answers, and then closes the peer's circuit
// breaker, so that requests are forwarded again. At most one probe loop runs per peer.
func (n *forwarder) probe(p *peer) {
	if !p.breaker.probing.CompareAndSwap(false, true) {
		return
	}
	n.spawn(func() {
		every := time.NewTicker(n.scaled(probeEvery))
		defer every.Stop()
		answered := make(chan bool, 1)
		for {
			err := p.decide.Start(callProbe, nil, n.forwardTimeout(), func(_ []byte, err error) {
				answered <- err == nil
			})
			if errors.Is(err, bus.ErrClosed) || err == nil && <-answered {
				p.breaker.probing.Store(false) // first, so that the next failure can start another loop
				p.breaker.failures.Store(breakAfter - 1)
				return
			}
			select {
			case <-every.C:
			case <-n.ctx.Done():
				return
			}
		}
	})
}
