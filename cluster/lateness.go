package cluster

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/report/activity"
)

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

// watchOwners runs until the gateway closes. A member has slowWatch instead.
func (g *Gateway) watchOwners() {
	for g.ctx.Err() == nil {
		background.Sleep(g.ctx, g.scaled(time.Second))
		g.endCallRound()
	}
}

// Slowness returns what this node knows about slow members.
func (n *forwarder) Slowness() (s activity.Slowness) {
	for _, m := range n.log.View().Members() {
		if p := n.knownPeer(m.ID); p != nil && m.Epoch != 0 && (p.breaker.late.lasts() || p.pings.lasts()) {
			s.Late = append(s.Late, m.Name)
		}
		if m.Slow {
			s.Drained = m.Name
		}
	}
	return s
}
