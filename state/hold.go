package state

import "slices"

// caller has the methods that a Store and a Held share.
type caller struct {
	store  *Store
	holder *Held // the reservation in which they run, or nil
}

// Held is an exclusive reservation of slots for one transaction. Until Release, other callers'
// operations on keys in those slots block. Sweeps, evictions, Scan and Flush are not blocked. A
// Held's methods are those of the Store, for the reserved slots. It is not safe for concurrent use.
type Held struct {
	caller
	slots    []uint16 // sorted, without duplicates
	released chan struct{}
}

// Hold reserves the slots for the caller, waiting for other reservations to end. It reserves them
// in ascending order to avoid deadlocks. The caller must access their keys through the returned
// Held, because the Store's own methods would block forever.
func (s *Store) Hold(slots []uint16) *Held {
	slots = slices.Sorted(slices.Values(slots))
	h := &Held{slots: slices.Compact(slots), released: make(chan struct{})}
	h.caller = caller{s, h}
	for _, i := range h.slots {
		sl := &s.slots[i]
		sl.lockFor(h)
		sl.holder = h
		sl.mu.Unlock()
	}
	return h
}

// Release ends the reservation and wakes the callers that wait for its slots. Call it exactly once.
func (h *Held) Release() {
	for _, i := range h.slots {
		sl := &h.store.slots[i]
		sl.mu.Lock()
		sl.holder = nil
		sl.mu.Unlock()
	}
	close(h.released)
}

// lockFor locks the slot, after waiting for any reservation other than holder to end. holder may be
// nil.
func (sl *slot) lockFor(holder *Held) {
	sl.mu.Lock()
	for sl.holder != nil && sl.holder != holder {
		released := sl.holder.released
		sl.mu.Unlock()
		<-released
		sl.mu.Lock()
	}
}
