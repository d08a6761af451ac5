package cluster

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Loss describes how much of a slot's data is missing when this node starts to serve it.
type Loss uint8

// The degrees of data loss.
const (
	LostNothing Loss = iota
	LostLast         // the last changes of a dead owner are missing
	LostAll
)

// Losses counts the data lost through node failures since this node started.
type Losses struct {
	TakenOver uint64 // slots that this node took over as their replica
	Forgotten uint64 // slots that this node took over without their buckets
	Units     uint64 // estimated charged units lost in takeovers, which may be allowed again
}

// lossTracker estimates the data lost in takeovers. A dead node's unsent changes are unknown, so
// the estimate uses its recent replication lag and rate of changes.
type lossTracker struct {
	takenOver, forgotten, units atomic.Uint64

	mu      sync.Mutex
	streams map[string]*streamStats // by the owner's node ID
}

// streamStats describes the replicated changes received from one owner. It covers the last two
// one-second intervals in which changes arrived.
type streamStats struct {
	second    int64
	now, last secondStats
}

type secondStats struct {
	lag time.Duration // longest delay between a change and its arrival
	News
}

// record counts a batch of replicated changes. lag is the age of the oldest change in the batch.
func (l *lossTracker) record(from string, at time.Time, lag time.Duration, news News) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = map[string]*streamStats{}
	}
	a := l.streams[from]
	if a == nil {
		a = &streamStats{}
		l.streams[from] = a
	}
	if second := at.Unix(); second != a.second {
		a.second, a.last, a.now = second, a.now, secondStats{}
	}
	a.now.lag = max(a.now.lag, lag)
	a.now.Buckets += news.Buckets
	a.now.Units += news.Units
}

// takeEstimate returns the estimated time span and amount of a dead node's unsent changes. It
// deletes the node's statistics, so that the loss is counted only once.
func (l *lossTracker) takeEstimate(id string) (lag time.Duration, news News) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.streams[id]
	if a == nil {
		return 0, News{}
	}
	delete(l.streams, id)
	lag = max(a.now.lag, a.last.lag)
	within := func(perSecond int64) int64 { return int64(math.Ceil(float64(perSecond) * lag.Seconds())) }
	return lag, News{within(max(a.now.Buckets, a.last.Buckets)), within(max(a.now.Units, a.last.Units))}
}

// Losses returns the data lost through node failures.
func (n *Node) Losses() Losses {
	return Losses{n.losses.takenOver.Load(), n.losses.forgotten.Load(), n.losses.units.Load()}
}

// report counts and logs the data lost in a takeover. slots holds the number of slots for
// each Loss, and dead the IDs of their previous owners.
func (l *lossTracker) report(log *slog.Logger, slots [LostAll + 1]int, dead map[string]bool) {
	takenOver, forgotten := slots[LostLast], slots[LostAll]
	if takenOver+forgotten == 0 {
		return
	}
	var lag time.Duration
	var lost News
	for id := range dead {
		late, news := l.takeEstimate(id)
		lag = max(lag, late)
		lost.Buckets += news.Buckets
		lost.Units += news.Units
	}
	l.takenOver.Add(uint64(takenOver))
	l.forgotten.Add(uint64(forgotten))
	l.units.Add(uint64(lost.Units))
	log.Warn("took over slots of a dead node; its last changes are lost",
		"slots", takenOver, "without-counts", forgotten, "lost-time", lag.String(), "lost-buckets", lost.Buckets, "lost-units", lost.Units)
}
