package cluster

import (
	"math"
	"sync"

	"github.com/rlserver/rlserver/cluster/lease"
)

// Serving observes when this node may serve each slot, so that tests can check that two nodes never
// serve one slot at the same time. The node may serve a slot between Slot(true) and Slot(false),
// while the last reported lease lasts.
//
// The functions are called before serving starts and after it ends. Calls come from several
// goroutines, never overlap, and must not block.
type Serving struct {
	Slot  func(slot uint16, version uint64, serves bool)
	Lease func(until int64) // reports the lease's expiry by Config.Boottime; 0 means no lease
}

// servingNotifier serializes the calls to a Serving observer, so that the reported periods cover
// all the time in which a slot was served.
type servingNotifier struct {
	observer *Serving // nil if there is no observer
	mu       sync.Mutex
}

// tell calls report with the observer, if there is one.
func (s *servingNotifier) tell(report func(*Serving)) {
	if s.observer == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	report(s.observer)
}

// notifyStart informs the observer before this node starts to serve a slot version.
func (l *leaseLoop) notifyStart(slot uint16, version uint64) {
	l.notifier.tell(func(observer *Serving) {
		// Skip the slot if its owner or version has changed meanwhile, because it will not be served.
		if current, owns := l.current.Load().owns(slot); owns && current == version {
			observer.Slot(slot, version, true)
		}
	})
}

// notifyStop informs the observer after this node has stopped serving a slot version.
func (l *leaseLoop) notifyStop(slot uint16, version uint64) {
	l.notifier.tell(func(observer *Serving) { observer.Slot(slot, version, false) })
}

// notifyChanges informs the observer of this node's slots whose version has changed since old. Call
// it after publishing the new view.
func (l *leaseLoop) notifyChanges(old *leaseState) {
	if l.notifier.observer == nil || old.self == 0 {
		return
	}
	view := l.current.Load().view.view
	for slot := range uint16(slots) {
		owner, version := old.view.view.OwnerNumber(slot)
		_, now := view.OwnerNumber(slot)
		if owner != old.self || now == version {
			continue
		}
		l.notifyStop(slot, version)
		// If carryOver kept the slot ready to serve, report that serving starts under the new slot version.
		if l.marks[slot].ready.Load() == now {
			l.notifyStart(slot, now)
		}
	}
}

// notifyLease reports a new lease expiry to the observer. Call it before publishing a longer lease,
// but after publishing a shorter one.
func (l *leaseLoop) notifyLease(until int64) {
	l.notifier.tell(func(observer *Serving) { observer.Lease(until) })
}

// leaseExpiry returns the time until which a lease allows serving, or 0 if the lease is not held.
func leaseExpiry(l lease.Lease, held bool) int64 {
	switch {
	case !held:
		return 0
	case l.Sole:
		return math.MaxInt64
	}
	return l.Until
}
