package faults_test

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// history is what has happened to the cluster of a run. The rules decide from it which requests a fault has met.
type history struct {
	mu        sync.Mutex
	crashes   []stay // each is the instant of a crash
	absences  []stay // from a signal until the node's next start
	longStops []stay // from SIGTERM until an exit that took all of --drain-timeout
	removals  []stay // each is the instant at which a node's removal was asked for
	badLinks  []badLinks
	badDisks  []badDisk
	surveys   []survey

	removed []string              // the members that the healed cluster lacks
	flooded time.Time             // when the first flood began, or never
	served  [][]harness.Ownership // by slot; read after the run
}

// stay is a period of one node or gateway.
type stay struct {
	period

	node string
}

// badLinks is a period in which the links between some nodes and the others were cut or slow.
type badLinks struct {
	period

	some, others []string // without others, it concerns all links of some
}

// connect reports whether one of the links is between the nodes a and b.
func (l badLinks) connect(a, b string) bool {
	leads := func(from, to string) bool {
		isOther := l.others == nil || slices.Contains(l.others, to)
		return isOther && slices.Contains(l.some, from)
	}
	return a != b && (leads(a, b) || leads(b, a))
}

// survey is what the running members said at a moment in which they served and replicated all slots.
type survey struct {
	at         time.Time
	replicated time.Time // the replicas had all changes before this time
	complete   bool      // no counts were awaited
}

// record runs a change of the history.
func (h *history) record(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
}

// survey asks the nodes for their status.
func (h *history) survey(t *testing.T, nodes []*harness.Node) {
	t.Helper()
	s := survey{at: time.Now(), replicated: time.Now(), complete: true}
	owned := 0
	for _, n := range nodes {
		status := statusOf(t, n)
		slots, _ := strconv.Atoi(status["slots_owned"]) // a node that does not answer has none
		if slots == 0 {
			continue
		}
		lags := strings.Fields(status["replica_lag_ms"])
		if status["slots_without_replica"] != "0" || len(lags) == 0 || strings.HasPrefix(status["lease"], "none") {
			return
		}
		for _, lag := range lags {
			behind, err := time.ParseDuration(lag[strings.Index(lag, "=")+1:] + "ms")
			if err != nil {
				return
			}
			s.replicated = earlier(s.replicated, s.at.Add(-behind-time.Millisecond))
		}
		owned += slots
		s.complete = s.complete && status["slots_awaiting_counts"] == "0"
	}
	if owned == state.Slots {
		h.record(func() { h.surveys = append(h.surveys, s) })
	}
}

// statusOf returns the fields of RL.CLUSTER.STATUS, or nil. The node need not be ready, and may be restarted meanwhile.
func statusOf(t *testing.T, n *harness.Node) map[string]string {
	t.Helper()
	c, err := harness.TryDial(t, clientAddr(n), nil)
	if err != nil {
		return nil
	}
	defer c.Close()
	return c.Status()
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// replicatedAfter returns when the replicas were first seen to have everything from before t.
func (h *history) replicatedAfter(t time.Time) time.Time {
	return h.firstSurvey(func(s survey) bool { return s.replicated.After(t) })
}

// copiedAfter is replicatedAfter, unless a replica may have crashed before it has saved what it got.
func (h *history) copiedAfter(t time.Time) time.Time {
	t = h.replicatedAfter(t)
	if saved := h.savedAfter(t); len(nodesDuring(h.crashes, period{t, saved})) > 0 {
		return h.copiedAfter(saved)
	}
	return t
}

// completeAfter returns when the cluster was first seen to await no counts after t.
func (h *history) completeAfter(t time.Time) time.Time {
	return h.firstSurvey(func(s survey) bool { return s.complete && !s.at.Before(t) })
}

func (h *history) firstSurvey(is func(survey) bool) time.Time {
	if i := slices.IndexFunc(h.surveys, is); i >= 0 {
		return h.surveys[i].at
	}
	return never()
}

// reconnectsWithin is how long nodes may take to find each other after a fault, and to deliver what a link has held back.
const reconnectsWithin = 3 * time.Second

// linksBad reports whether a link was cut or slow during p, or has not recovered from that.
func (h *history) linksBad(p period) bool {
	return slices.ContainsFunc(h.badLinks, func(bad badLinks) bool { return bad.affect(p) })
}

// linkBad is linksBad for the links between a node and any of the others.
func (h *history) linkBad(p period, node string, others []string) bool {
	return slices.ContainsFunc(h.badLinks, func(bad badLinks) bool {
		return bad.affect(p) && slices.ContainsFunc(others, func(other string) bool { return bad.connect(node, other) })
	})
}

func (l badLinks) affect(p period) bool {
	return p.overlaps(period{l.from, l.to.Add(reconnectsWithin)})
}

// removedBy reports whether a node's removal was asked for by t, and has succeeded.
func (h *history) removedBy(node string, t time.Time) bool {
	return slices.Contains(h.removed, node) && slices.Contains(nodesDuring(h.removals, period{to: t}), node)
}

// linksGoodFrom returns t, or if the links are bad then, the time at which they have recovered.
func (h *history) linksGoodFrom(t time.Time) time.Time {
	for _, bad := range h.badLinks {
		if bad.to = bad.to.Add(reconnectsWithin); bad.overlaps(instant(t)) {
			t = bad.to
		}
	}
	return t
}

// troubled reports whether a link was bad, or a node away, during p.
func (h *history) troubled(p period) bool {
	return h.linksBad(p) || len(nodesDuring(h.absences, p)) > 0
}

// disturbed reports whether a link was bad during p, or a node has left then or just before.
func (h *history) disturbed(p period) bool {
	recently := period{p.from.Add(-reconnectsWithin), p.to}
	return h.linksBad(p) || slices.ContainsFunc(h.absences, func(s stay) bool { return recently.overlaps(instant(s.from)) })
}

// spreadsWithin is how long a change of policies or records takes to reach all nodes, if nothing fails.
const spreadsWithin = 200 * time.Millisecond

// spreading returns the period in which only some nodes may know a change of policies or records.
func (h *history) spreading(change request) period {
	p := period{change.from, change.to.Add(spreadsWithin)}
	if h.disturbed(p) || change.outcome == unanswered {
		p.to = h.replicatedAfter(h.linksGoodFrom(p.to))
	}
	p.to = h.loggedAfter(p.to)
	return p
}

// informedAt returns the time of the policies and records that the node which got q had, apart from their spreading.
// A node learns nothing after its removal, and forwards requests until it notices that or has stopped. The gateway may
// follow that node for as long.
func (h *history) informedAt(q request) time.Time {
	t := q.from
	for _, removal := range h.removals {
		mayFollow := q.via == "gateway" && q.from.Before(removal.from.Add(drainTimeout))
		if (removal.node == q.via || mayFollow) && slices.Contains(h.removed, removal.node) {
			t = earlier(t, removal.from)
		}
	}
	return t
}

// nodesDuring returns the node of each stay that overlaps p.
func nodesDuring(stays []stay, p period) (nodes []string) {
	for _, s := range stays {
		if s.overlaps(p) {
			nodes = append(nodes, s.node)
		}
	}
	return nodes
}
