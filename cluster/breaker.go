package cluster

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
)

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
