package state

// Stats describes a store's current contents and its activity since New.
type Stats struct {
	Keys        int64 // RL.ALLOW keys, including full buckets not yet swept
	PolicyKeys  int64 // policy buckets, including full ones not yet swept
	Copies      int64 // buckets in replica slots; not included in Keys or PolicyKeys
	MemoryBytes int64 // bytes that count towards MaxMemory
	MaxMemory   int64
	Specs       int64 // distinct specs in use

	// The remaining fields are totals since the store was created.
	EvictedFull    int64 // full buckets deleted to free memory, which changes no decision
	EvictedNotFull int64 // buckets evicted while in use, which resets their limit
	EvictedCopies  int64 // replica buckets evicted, which matters only if their owner fails
	NoRoom         int64 // decisions that failed with ErrNoRoom
	Swept          int64 // full, idle buckets deleted by Sweep
	Sweeps         int64 // complete passes of Sweep over all slots
	Conversions    int64 // charges that changed a bucket's spec

	EvictedCustomers int64 // those of EvictedNotFull that belonged to a quota of a client with a record
}

// Stats returns the current statistics. The fields are not read as one atomic snapshot.
func (s *Store) Stats() Stats {
	return Stats{
		Keys:           s.keys.Load(),
		PolicyKeys:     s.policies.Load(),
		Copies:         s.replicas.Load(),
		MemoryBytes:    s.memory.used.Load(),
		MaxMemory:      s.memory.max.Load(),
		Specs:          int64(s.specs.count.Load()),
		EvictedFull:    s.Evictor.evictedFull.Load(),
		EvictedNotFull: s.Evictor.evictedNotFull.Load(),
		EvictedCopies:  s.Evictor.evictedReplicas.Load(),
		NoRoom:         s.noRoom.Load(),
		Swept:          s.swept.Load(),
		Sweeps:         int64(s.sweepNext.Load() / Slots),
		Conversions:    s.conversions.Load(),

		EvictedCustomers: s.Evictor.evictedCustomers.Load(),
	}
}

// NoteDenied adds n denials of key to the statistics of Top. It is for requests that another node
// denied from its denial cache, without asking this node.
func (s *Store) NoteDenied(key []byte, n, now int64) {
	s.Top.CountDenied(s.hash(key), key, n, now)
}
