package cluster

import (
	"cmp"
	"errors"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/system"
)

// presence is the one record of whether a peer is up. Pings and status calls write it. It is safe for concurrent use.
type presence struct {
	// waitsSince is the time, by forwarder.now, of the first call since the last reply, or 0. Silence counts from
	// that call and not from the reply, so that a node that wakes from a pause does not take its peers for dead.
	waitsSince atomic.Int64
	portClosed atomic.Bool // the peer has refused a connection, and has answered no ping since
	late       lateness    // of its replies to pings
}

func (r *presence) asked(now time.Time) { r.waitsSince.CompareAndSwap(0, now.UnixNano()) }

func (r *presence) answered() { r.waitsSince.Store(0) }

// pinged takes the result of a ping.
func (r *presence) pinged(err error) {
	if err == nil {
		r.answered()
		r.portClosed.Store(false)
	} else if errors.Is(err, system.ErrConnRefused) {
		r.portClosed.Store(true)
	}
}

// answersWithin reports whether the peer has left no call unanswered for so long, times the multiplier.
func (n *forwarder) answersWithin(p *peer, limit time.Duration) bool {
	since := p.presence.waitsSince.Load()
	return since == 0 || n.now().UnixNano()-since < n.scaled(limit).Nanoseconds()
}

// Alive reports whether a member is connected and answers this node within aliveFor. A member is alive to itself.
func (n *forwarder) Alive(id string) bool { return id == n.log.ID() || n.alive(n.knownPeer(id)) }

// alive is Alive for a peer, which may be nil.
func (n *forwarder) alive(p *peer) bool {
	if p == nil {
		return false
	}
	_, connected := cmp.Or(p.control, p.decide).Peer() // a gateway has only the second
	return connected && n.answersWithin(p, aliveFor)
}

// A peer keeps answering late if it was late in lateRounds of the last keptRounds, and in one of the last freshRounds.
const (
	lateRounds  = 3
	keptRounds  = 10
	freshRounds = 4
)

// lateness records in which of the last rounds, of about a second each, a peer has answered late or not at all.
// It is safe for concurrent use, but only one goroutine may end rounds.
type lateness struct {
	current atomic.Bool
	rounds  atomic.Uint32 // one bit for each, the latest lowest
}

func (l *lateness) note() { l.current.Store(true) }

// noteLong is note for a wait that has begun in the round before. All late replies of one stall may come in one round.
func (l *lateness) noteLong() {
	l.note()
	l.rounds.Or(1)
}

func (l *lateness) endRound() {
	rounds := l.rounds.Load() << 1
	if l.current.Swap(false) {
		rounds |= 1
	}
	l.rounds.Store(rounds)
}

func (l *lateness) forget() { l.rounds.Store(0) }

// among returns in how many of the last n rounds the peer was late.
func (l *lateness) among(n int) int { return bits.OnesCount32(l.rounds.Load() % (1 << n)) }

func (l *lateness) lasts() bool { return l.among(keptRounds) >= lateRounds && l.among(freshRounds) > 0 }

// endCallRound ends a round in the lateness of the requests that this node forwards. A member that is stopping or
// was declared down is not late.
func (n *forwarder) endCallRound() {
	for _, m := range n.log.View().Members() {
		p := n.knownPeer(m.ID)
		if p == nil {
			continue
		}
		if _, connected := p.decide.Peer(); !connected || !p.breaker.closed() {
			p.breaker.late.note()
		}
		if p.breaker.late.endRound(); m.Epoch == 0 || m.Leaves {
			p.breaker.late.forget()
		}
	}
}

// lateForRequests returns the IDs of the members that keep answering this node's requests late or not at all.
func (n *forwarder) lateForRequests() (ids []string) {
	for _, m := range n.log.View().Members() {
		if p := n.knownPeer(m.ID); p != nil && m.Epoch != 0 && p.breaker.late.lasts() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// watchOwners pings the members once a second, until the gateway closes. A member has slowWatch instead.
func (g *Gateway) watchOwners() {
	for g.ctx.Err() == nil {
		background.Sleep(g.ctx, g.scaled(time.Second))
		g.endCallRound()
		for _, m := range g.View().Members() {
			if p := g.knownPeer(m.ID); p != nil {
				p.presence.asked(g.now())
				// Without a connection, the ping stays unanswered.
				_ = p.decide.Start(callProbe, nil, g.scaled(statusTimeout), func(_ []byte, err error) { p.presence.pinged(err) })
			}
		}
	}
}
