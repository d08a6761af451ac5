package state

// A slot can be a replica: another node owns it, and this node takes it over if the owner fails.
// Replica buckets are stored, swept and written to disk like all others, but Len, Scan,
// CountInSlot, KeysInSlot and Flush skip them. If memory is full, they are evicted before the
// buckets of their rank.

// SetCopy sets whether the slot is a replica of a slot that another node owns.
func (s *Store) SetCopy(slot uint16, replica bool) {
	sl := &s.slots[slot%Slots]
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.replica == replica {
		return
	}
	s.evictedSlots.remove(slot)
	keys, policies := int64(sl.keys-sl.policies), int64(sl.policies)
	s.keyCounter(sl, false).Add(-keys)
	s.keyCounter(sl, true).Add(-policies)
	sl.replica = replica
	s.relist(sl)
	if !replica {
		s.arrived.add(sl.number)
	}
	s.keyCounter(sl, false).Add(keys)
	s.keyCounter(sl, true).Add(policies)
}

// Lacking calls take for replica slots that lost buckets to eviction, so that the caller can
// request a resync. It does nothing until an eighth of the memory is free. A slot that take accepts
// is removed from the list, and Lacking stops after n such slots.
func (s *Store) Lacking(n int, take func(slot uint16) bool) {
	if s.memory.excess() > -s.memory.max.Load()/8 {
		return
	}
	s.evictedSlots.each(func(slot uint16) {
		if n > 0 && take(slot) {
			s.evictedSlots.remove(slot)
			n--
		}
	})
}

// Evicted reports whether a replica has lost buckets to eviction.
func (s *Store) Evicted(slot uint16) bool { return s.evictedSlots.has(slot % Slots) }

// Anew requests a resync: the collector's next call of Changed returns the whole slot. Until then,
// the slot's individual changes are not tracked for that collector.
func (s *Store) Anew(w Collector, slot uint16) {
	s.Rest(w, slot)
	s.markResync(&s.slots[slot%Slots], w&s.collect)
}

// Rest stops tracking the slot's changes for the collector until Anew is called. Otherwise
// ChangedSlots would keep reporting a slot that the collector never reads.
func (s *Store) Rest(w Collector, slot uint16) {
	if w &= s.collect; w == 0 {
		return
	}
	sl := &s.slots[slot%Slots]
	sl.mu.Lock()
	defer sl.mu.Unlock()
	s.takeChanges(sl, w)
	sl.resync |= w
	s.takeDeletions(sl, w, &batch{})
}
