package cluster

import (
	"context"
	"time"
)

// downRun identifies the last registration of a member that is down.
type downRun struct {
	id           string
	nonce, count uint64
}

// downWatch knows since when each member is down. Only the run goroutine uses it.
type downWatch struct {
	n     *Node
	since map[downRun]time.Time
}

// removeDown removes the members that have been down for Config.AutoRemove, if this node is the
// leader. It removes no voter, and no member while a slot lacks an owner or awaits all its counts from that
// member, because its disk may hold the only copy of the slot.
//
// Every node measures the time on its own clock, from when it first saw the member both declared
// down and silent. So a new leader continues the count, and never removes a member early.
func (w *downWatch) removeDown() {
	n := w.n
	if n.cfg.AutoRemove == 0 || n.bus == nil {
		return
	}
	view, now := n.raft.View(), n.now()
	before := w.since
	w.since = map[downRun]time.Time{}
	for _, m := range view.Members() {
		if m.Epoch != 0 || n.Alive(m.ID) {
			continue
		}
		run := downRun{m.ID, m.Nonce, m.Count}
		since, known := before[run]
		if !known {
			since = now
		}
		w.since[run] = since
		if now.Sub(since) < n.cfg.AutoRemove || !n.raft.Leading() || view.Votes(m.ID) || len(freeSlots(view)) > 0 {
			continue
		}
		if awaitedFrom(view, m).All > 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(n.ctx, n.scaled(serveTimeout))
		err := n.raft.Expire(ctx, m.ID)
		cancel()
		if err == nil {
			n.cfg.Log.Info("removed a member that was down", "node", m.Name, "id", m.ID, "down", now.Sub(since).Round(time.Second).String())
		} else if n.warnings.allow(err.Error(), n.cfg.Now()) {
			n.cfg.Log.Warn("cannot remove a member that is down; retrying", "node", m.Name, "err", err)
		}
	}
}
