package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/raftfsm"
)

const (
	drainAfter = 12 * time.Second // for which a verdict must stand, times the multiplier

	// A drained member gets slots again when it has been well for firstProbation. Each further drain doubles that.
	firstProbation = 3 * time.Minute
	maxDoublings   = 8

	memoryShare = 0.9 // of --max-memory, which a drain must not make a member exceed
)

// verdict names the member that is slow for most of its peers, if there is one.
type verdict struct {
	suspect  raftfsm.Member
	obstacle string // why draining it could make things worse, as a clause
}

// judgeSlow finds the slow member. conditions has the recent ones, by ID.
func judgeSlow(members []raftfsm.Member, conditions map[string]*condition) (v verdict) {
	for _, m := range members {
		// A second slow member matters more than the one that is drained.
		if activity.MostPeers(complaints(m, conditions), len(conditions)-1) && (v.suspect.ID == "" || v.suspect.Slow) {
			v.suspect = m
		}
	}
	if v.suspect.ID != "" {
		v.obstacle = drainObstacle(v.suspect, members, conditions)
	}
	return v
}

// complaints returns the number of members for which m is slow.
func complaints(m raftfsm.Member, conditions map[string]*condition) (count int) {
	for _, c := range conditions {
		if slices.Contains(c.Slow, m.ID) {
			count++
		}
	}
	return count
}

func drainObstacle(suspect raftfsm.Member, members []raftfsm.Member, conditions map[string]*condition) string {
	needed, _ := raftfsm.Requires(raftfsm.SetSlow{})
	var heirs []raftfsm.Member
	for _, m := range members {
		other, c := m.ID != suspect.ID, conditions[m.ID]
		switch {
		case m.Level < needed:
			return m.Name + " runs a release before 0.6.0"
		case other && m.Slow:
			return m.Name + " is drained already"
		case other && m.Epoch == 0:
		case c == nil:
			return m.Name + " does not report its load"
		case !c.AutoDrain:
			return m.Name + " has --auto-drain=false"
		case other && m.Takes():
			heirs = append(heirs, m)
		}
	}
	if len(heirs) < 2 {
		return "fewer than two other members accept slots"
	}
	return loadObstacle(conditions[suspect.ID], heirs, conditions)
}

// loadObstacle returns why the heirs might fare no better with the work of the slow member, or "".
func loadObstacle(slow *condition, heirs []raftfsm.Member, conditions map[string]*condition) string {
	share := slow.Memory / int64(len(heirs)) // with its replicas, which move too
	mostCPU := 0.0
	for _, m := range heirs {
		c := conditions[m.ID]
		mostCPU = max(mostCPU, c.CPU.Used)
		if !c.CPU.hasReserve() {
			return m.Name + " is short of CPU"
		}
		if c.MaxMemory > 0 && float64(c.Memory+share) > memoryShare*float64(c.MaxMemory) {
			return m.Name + " lacks the memory"
		}
		for _, other := range heirs {
			if slices.Contains(c.Slow, other.ID) || slices.Contains(c.Silent, other.ID) {
				return other.Name + " answers late too"
			}
		}
	}
	if slow.CPU.overworked(mostCPU) {
		return "its load may slow the next owner too"
	}
	return ""
}

// autoDrain drains a slow member, and undrains it later. Every member keeps the times, so that a new leader goes on
// where the old one has left off, but only the leader acts.
type autoDrain struct {
	n          *Node
	slow, well streak
	acting     atomic.Bool
}

// streak measures for how long something has been true of the same member. It begins again with the member's
// restart, drain or undrain.
type streak struct {
	of    raftfsm.Member
	since time.Time
}

func (s *streak) observe(m raftfsm.Member, holds bool, now time.Time) time.Duration {
	if !holds || m.Nonce != s.of.Nonce || m.Slow != s.of.Slow {
		*s = streak{m, now}
	}
	return now.Sub(s.since)
}

// step ends a round, and returns the member that is slow now, if any.
func (d *autoDrain) step(view *raftfsm.View, conditions map[string]*condition) raftfsm.Member {
	n, now := d.n, d.n.now()
	v := judgeSlow(view.Members(), conditions)
	n.verdict.Store(&v)
	due := d.slow.observe(v.suspect, v.suspect.ID != "" && v.obstacle == "", now) >= n.scaled(drainAfter)

	drained, isDrained := view.Member(conditions[n.ID()].Drained)
	well := d.well.observe(drained, conditions[drained.ID] != nil && complaints(drained, conditions) == 0, now)
	switch {
	case !n.raft.Leading():
	case isDrained && len(acceptingMembers(view)) == 0:
		d.setSlow(drained, false, "undraining a slow member, because no other one accepts slots")
	case isDrained && well >= firstProbation<<min(drained.TimesSlow-1, maxDoublings):
		d.setSlow(drained, false, "undraining a member that is no longer slow")
	case due && v.suspect.ID == n.ID() && len(view.Voters) > 1:
		d.act(v.suspect, "handing over the leadership, because this node is slow for the other members", n.raft.TransferLeadership)
	case due && !isDrained:
		d.setSlow(v.suspect, true, "draining a member that is slow for the others")
	}
	return v.suspect
}

func (d *autoDrain) setSlow(m raftfsm.Member, slow bool, message string) {
	d.act(m, message, func(ctx context.Context) error { return d.n.propose(ctx, raftfsm.SetSlow{ID: m.ID, Slow: slow}) })
}

// act runs one action at a time in the background, so that the pings go on. A later step repeats one that fails.
func (d *autoDrain) act(m raftfsm.Member, message string, action func(context.Context) error) {
	if d.acting.Swap(true) {
		return
	}
	n := d.n
	n.spawn(func() {
		defer d.acting.Store(false)
		ctx, cancel := context.WithTimeout(n.ctx, n.scaled(serveTimeout))
		defer cancel()
		attrs := []any{"node", m.Name}
		if err := action(ctx); err != nil {
			attrs = append(attrs, "err", err)
		}
		n.cfg.Log.Warn(message, attrs...)
	})
}

// cannotDrain reports whether a member is drained for being slow, but cannot be called. It then gets no Raft log and
// hands nothing over, although it can renew its lease. The voters refuse that, so that a takeover follows.
func (n *Node) cannotDrain(id string) bool {
	view := n.raft.View()
	m, _ := view.Member(id)
	return m.Slow && view.Owned(id) > 0 && !n.Alive(id)
}
