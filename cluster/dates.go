package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/date"
	"github.com/rlserver/rlserver/report/activity"
)

// This file compares a node's date with those of the other members. Two dates are far apart from 90 minutes on. A
// majority is more than half of the members that answer, and at least half of all members. A starting node waits while
// a majority contradicts it. These are the rarer cases:
//
//   - If the majority ends while a node waits for its clock, that node joins with the majority's date, so that the
//     cluster keeps deciding.
//   - Without a majority, a starting node takes another member's date if that is far before its own. It does so only if
//     it has saved buckets, and they are not from a later date. A node without saved buckets keeps its own date.
//   - A gateway takes the members' date if its own is far from it.
//   - If a majority contradicts a node that has already joined, the node gives up its slots after 10 seconds, and takes
//     none until it restarts. It keeps forwarding requests, but refuses changes. This happens to a first node that
//     started alone with a wrong date.
//   - A node with files from the future returns to its clock's date if a ready member confirms that date, or if the
//     date lies in what the node took for its last long downtime. The file downtime records that period.

// dateWait is how long a starting node waits for silent members that could settle its date, times the multiplier.
const dateWait = 3 * time.Second

// dateReply is the part of a status reply about the date.
type dateReply struct {
	Now    int64         `json:"now"`    // Unix nanoseconds
	System time.Duration `json:"system"` // see date.Clock.SystemOffset
	Ready  bool          `json:"ready"`
	Waits  bool          `json:"waits"` // see activity.WrongDate
}

// dateWatch compares the node's date with those of the other members.
type dateWatch struct {
	n    *Node
	last atomic.Pointer[dateState] // never nil

	// Only the run goroutine uses these fields.
	compared bool
	ledSince time.Time // when the starting node first knew a leader
}

// dateState is the result of one round of status calls.
type dateState struct {
	date.Comparison

	own      activity.WrongDate
	outvoted bool                 // a majority contradicts the node, which does not have --trust-clock
	waiting  []activity.WrongDate // other nodes, which nobody asks for their health if they have never registered

	answered, members int // both include this node
}

func newDateWatch(n *Node) *dateWatch {
	w := &dateWatch{n: n}
	w.last.Store(&dateState{})
	return w
}

// own describes this node's date.
func (w *dateWatch) own() activity.WrongDate {
	own := w.last.Load().own
	own.Node, own.System = w.n.cfg.Name, w.n.cfg.Clock.SystemOffset()
	return own
}

func (w *dateWatch) ownDate() dateReply {
	clock := w.n.cfg.Clock
	return dateReply{Now: clock.Now(), System: clock.SystemOffset(), Ready: w.n.ready.Load(), Waits: w.last.Load().own.Waits}
}

// check compares the dates in statuses with this node's. It sets w.compared once the node may register.
func (w *dateWatch) check(statuses []peerStatus) {
	clock := w.n.cfg.Clock
	if offset := clock.SystemOffset(); offset != 0 && !w.compared {
		clock.Shift(offset)
		w.last.Store(&dateState{})
		return // the statuses were measured with the former date
	}
	s, last := w.compareDates(statuses), w.last.Load()
	s.outvoted = s.Outvoted() && !clock.Trusted
	switch {
	case w.compared:
	case s.outvoted:
		s.own.Waits = true
	case last.own.Waits && s.answered < last.answered:
		w.n.cfg.Log.Warn("a member has failed, so this node joins with the date of the majority", "shift", last.Majority.String())
		clock.Shift(last.Majority)
		s = dateState{Comparison: date.Comparison{Confirmed: true}}
		fallthrough
	case w.heardEnough(&s):
		w.compared = true
		clock.EndComparison(s.Comparison)
	}
	w.last.Store(&s)
}

func (w *dateWatch) compareDates(statuses []peerStatus) (s dateState) {
	members, answered := map[string]bool{w.n.raft.ID(): true}, map[string]bool{w.n.raft.ID(): true}
	for _, server := range w.n.raft.Servers() {
		members[server.ID] = true
	}
	var readings []date.Reading
	for _, m := range statuses {
		if m.err != nil || answered[m.id] {
			continue
		}
		answered[m.id] = true
		for id := range m.BusAddrs { // a joining node knows the members only from here
			members[id] = true
		}
		switch {
		case m.Date.Waits:
			if m.offset.Abs() >= date.Far {
				s.waiting = append(s.waiting, activity.WrongDate{Node: m.name, Peers: -m.offset, Waits: true})
			}
		// A node whose system contradicts it has no say. Otherwise no rolling restart could correct a whole cluster.
		case m.Date.System.Abs() < date.Far:
			readings = append(readings, date.Reading{Offset: m.offset, Ready: m.Date.Ready})
		}
	}
	s.answered, s.members = len(answered), len(members)
	// Half of the members are enough if they are most of those that answer, as when a new node replaces a dead one.
	s.Comparison = date.Compare(readings, max(s.answered/2+1, (s.members+1)/2))
	s.own.Peers = s.Notable
	return s
}

// heardEnough reports whether a starting node can go on without the dates of the silent members.
func (w *dateWatch) heardEnough(s *dateState) bool {
	n := w.n
	if n.bus == nil || n.cfg.Clock.Trusted || s.HasMajority && s.answered > 1 {
		return true
	}
	if n.raft.Leader() == "" {
		return false // it cannot register anyway
	}
	if w.ledSince.IsZero() {
		w.ledSince = n.now()
	}
	alone := slices.Equal(n.raft.View().Voters, []string{n.raft.ID()})
	complete := s.answered > 1 && (s.answered >= s.members || !s.Disputed)
	return alone || complete || n.now().Sub(w.ledSince) >= n.scaled(dateWait)
}

// vouch returns nil if a change that was just given this node's date may enter the Raft log. Expiries, billing
// dates and undos count from that date on all nodes.
func (w *dateWatch) vouch() error {
	n := w.n
	if n.ready.Load() {
		return nil
	}
	clock := n.cfg.Clock
	ctx, cancel := context.WithTimeout(n.ctx, n.scaled(statusTimeout))
	defer cancel()
	started := clock.Started()
	select {
	case <-clock.Compared():
		if clock.Started() == started {
			return nil
		}
	case <-ctx.Done():
	}
	return errors.New("this node is still comparing its date with the other members")
}

// pastDate implements raftfsm.Config.Past with the earliest date that this node knows.
func (w *dateWatch) pastDate() int64 {
	s := w.last.Load()
	unchecked := s.answered < 2 && s.members > 2
	hasGrown := s.members < len(w.n.raft.Servers()) // since the last comparison
	if !w.n.ready.Load() || unchecked || hasGrown {
		return 0
	}
	return w.n.cfg.Clock.Now() + int64(min(s.Earliest, w.n.cfg.Clock.SystemOffset()))
}

// majorityDate returns the date for gateways, or 0 if this node knows none that it can vouch for.
func (w *dateWatch) majorityDate() int64 {
	s := w.last.Load()
	if s.Disputed && !s.HasMajority || !s.Outvoted() && w.n.cfg.Clock.SystemOffset().Abs() >= date.Far {
		return 0
	}
	return w.n.cfg.Clock.Now() + int64(s.Majority)
}

// Dates describes the date of this node, and then those of the nodes that wait because of theirs.
func (n *Node) Dates() []activity.WrongDate {
	own := cmp.Or(n.verdicts.load().LeftWith, n.dates.own())
	return append([]activity.WrongDate{own}, n.dates.last.Load().waiting...)
}

// checkDate compares the gateway's date with that of the members, if they have sent one. A gateway has no slots to
// refuse, so it takes their date if it starts far from it.
func (g *Gateway) checkDate(members int64) {
	clock := g.cfg.Clock
	offset := time.Duration(members - clock.Now())
	switch {
	case members == 0 || offset.Abs() < date.Notable:
		offset = 0
	case offset.Abs() >= date.Far && g.update.Load() == nil && !clock.Trusted:
		clock.Shift(offset)
		offset = 0
	}
	g.dateOffset.Store(int64(offset))
}

// Dates describes the date of this gateway.
func (g *Gateway) Dates() []activity.WrongDate {
	return []activity.WrongDate{{Node: g.cfg.Name, Peers: time.Duration(g.dateOffset.Load()), System: g.cfg.Clock.SystemOffset()}}
}
