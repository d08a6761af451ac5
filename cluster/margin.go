package cluster

import (
	"sync"
	"time"
)

// margins tracks how close the lease recently came to expiring. A margin is the time left at a
// renewal, or 0 if the lease expired.
type margins struct {
	mu            sync.Mutex
	began         int64 // start of the current window, by Config.Boottime
	current, last int64 // smallest margin in the current and the previous window, in nanoseconds
}

// marginWindow is the length of each of the two windows in which lease margins are kept.
const marginWindow = int64(10 * time.Second)

// noMargin marks a window without any lease renewal.
const noMargin = 1<<63 - 1

func newMargins() *margins { return &margins{current: noMargin, last: noMargin} }

func (m *margins) rotate(now int64) {
	if now-m.began < marginWindow {
		return
	}
	m.last = m.current
	if now-m.began >= 2*marginWindow {
		m.last = noMargin
	}
	m.began, m.current = now, noMargin
}

// record adds the time that was left on the lease at a renewal.
func (m *margins) record(left, now int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotate(now)
	m.current = min(m.current, max(left, 0))
}

// least returns the smallest margin of the last 10 to 20 seconds. ok is false if none was recorded.
func (m *margins) least(now int64) (left time.Duration, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotate(now)
	least := min(m.current, m.last)
	return time.Duration(least), least != noMargin
}

// LeaseInfo describes the health of a node's lease.
type LeaseInfo struct {
	Least  time.Duration `json:"least"`  // least time left at a renewal in the last 10 to 20 s; -1 without a renewal
	Sole   bool          `json:"sole"`   // the node is the only voter and needs no grants from other nodes
	Held   bool          `json:"held"`   // the lease is valid, so the node may serve its slots
	Lapses uint64        `json:"lapses"` // how often the lease has expired
}

// Lease returns the health of this node's lease. A standalone node needs no lease and always
// reports Held.
func (n *Node) Lease() (i LeaseInfo) {
	l := n.leases.Load()
	if l == nil {
		return LeaseInfo{Sole: n.bus == nil, Held: n.bus == nil}
	}
	left, sole := l.margin()
	i = LeaseInfo{Sole: sole, Held: sole || left > 0, Least: -1, Lapses: l.lapses.Load()}
	if least, ok := l.margins.least(n.cfg.Boottime()); ok {
		i.Least = least
	}
	return i
}

// LeaseOf returns the lease health that a member last reported, or the zero value if the member is
// not responding.
func (n *Node) LeaseOf(id string) LeaseInfo {
	if id == n.raft.ID() {
		return n.Lease()
	}
	if p := n.knownPeer(id); n.alive(p) {
		return p.status.Load().Lease
	}
	return LeaseInfo{}
}
