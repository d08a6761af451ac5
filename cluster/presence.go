package cluster

import (
	"cmp"
	"errors"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/cluster/fitness"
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
	if err == nil || bus.CallRefused(err) {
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

// endRound forgets all rounds if the peer is excused.
func (l *lateness) endRound(excused bool) {
	rounds := l.rounds.Load() << 1
	if l.current.Swap(false) {
		rounds |= 1
	}
	if excused {
		rounds = 0
	}
	l.rounds.Store(rounds)
}

// among returns in how many of the last n rounds the peer was late.
func (l *lateness) among(n int) int { return bits.OnesCount32(l.rounds.Load() % (1 << n)) }

func (l *lateness) lasts() bool { return l.among(keptRounds) >= lateRounds && l.among(freshRounds) > 0 }

// endRound ends a round in the records of all peers, and returns what they say.
func (n *forwarder) endRound() (own fitness.Report) {
	for _, m := range n.log.View().Members() {
		if m.Slow {
			own.Drained = m.ID
		}
		p := n.knownPeer(m.ID)
		if p == nil {
			continue
		}
		_, connected := p.decide.Peer()
		forwards := connected && p.breaker.closed()
		uselessToGateway := n.gateway && !forwards
		unreachable := m.Epoch == 0 || !n.alive(p) || uselessToGateway
		silent := unreachable && n.recent(p) == nil // one that cannot be called may still call
		if silent {
			own.Silent = append(own.Silent, m.ID)
		} else if !n.alive(p) {
			own.Uncalled = append(own.Uncalled, m.ID)
		}
		if silent || !forwards {
			p.breaker.late.note()
		}
		p.presence.late.endRound(m.Leaves || silent) // or it would be slow when it returns
		p.breaker.late.endRound(m.Leaves || m.Epoch == 0)
		if p.presence.late.lasts() {
			own.Slow = append(own.Slow, m.ID)
		}
		if p.breaker.late.lasts() {
			own.Late = append(own.Late, m.ID)
		}
	}
	return own
}

// watchOwners pings the members once a second, until the gateway closes. A member has slowWatch instead.
func (g *Gateway) watchOwners() {
	for g.ctx.Err() == nil {
		background.Sleep(g.ctx, g.scaled(time.Second))
		g.measured.Store(new(g.endRound()))
		for _, m := range g.View().Members() {
			if p := g.knownPeer(m.ID); p != nil {
				p.presence.asked(g.now())
				// Without a connection, the ping stays unanswered.
				_ = p.decide.Start(callProbe, nil, g.scaled(statusTimeout), func(_ []byte, err error) { p.presence.pinged(err) })
			}
		}
	}
}
