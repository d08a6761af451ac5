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

// Leases are safe only if the nodes' clock rates differ by at most lease.Config.Rho. To monitor
// that, each status reply includes a reading of the peer's clock. The network delay is unknown, so
// drift calculates a lower bound of the difference.

// driftWindow is the minimum period over which clocks are compared once enough readings exist: 30
// seconds, in nanoseconds.
const driftWindow = 30_000_000_000

// reading is a sample of a peer's clock. All times are in nanoseconds.
type reading struct {
	process       uint64 // random number that changes when the peer restarts
	peerTime      int64
	sent, arrived int64 // local times of the request and of its reply
}

// drift compares the rate of a peer's clock with that of the local clock.
type drift struct {
	mu          sync.Mutex
	first, next reading // the current baseline, and its replacement after driftWindow
	lowerBound  float64
}

// record adds a clock reading. The comparison starts over if the peer has restarted.
func (d *drift) record(r reading) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.first.process != r.process {
		d.first, d.next, d.lowerBound = r, r, 0
		return
	}
	d.lowerBound = minRateDifference(d.first, r)
	if r.sent-d.next.arrived > driftWindow {
		d.first, d.next = d.next, r
	}
}

// ratio returns a lower bound of the difference between the clock rates; 0.01 means 1%.
func (d *drift) ratio() float64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lowerBound
}

// minRateDifference returns the smallest relative difference of clock rates that explains two
// readings.
func minRateDifference(a, b reading) float64 {
	theirs := float64(b.peerTime - a.peerTime)
	least, most := float64(b.sent-a.arrived), float64(b.arrived-a.sent)
	switch {
	case least <= 0 || theirs <= 0:
		return 0
	case theirs > most:
		return theirs/most - 1
	case theirs < least:
		return least/theirs - 1
	}
	return 0
}

// ClockDrift returns the largest proven difference in clock rate between this node and a live
// member; 0.01 means 1%.
func (n *Node) ClockDrift() (most float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.peers {
		if n.alive(p) {
			most = max(most, p.drift.ratio())
		}
	}
	return most
}
