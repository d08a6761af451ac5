package state

import (
	"sync"
	"sync/atomic"
)

// memory accounts for the bytes used by buckets. New buckets reserve their bytes in advance. Only
// the growth of an existing bucket can exceed the ceiling, until eviction catches up.
type memory struct {
	used    atomic.Int64
	ceiling atomic.Int64
	max     atomic.Int64 // the configured limit
	mu      sync.Mutex   // guards writes to max and ceiling
}

// reserve adds n used bytes if they fit below the ceiling, and reports whether they did.
func (m *memory) reserve(n int64) bool {
	for {
		used := m.used.Load()
		if used+n > m.ceiling.Load() {
			return false
		}
		if m.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// adjust adds n, which may be negative, to the used bytes without checking the limit.
func (m *memory) adjust(n int64) {
	if n != 0 {
		m.used.Add(n)
	}
}

// excess returns the used bytes minus the ceiling. It is negative if memory is free.
func (m *memory) excess() int64 { return m.used.Load() - m.ceiling.Load() }

// SetMaxMemory sets the memory limit in bytes; n <= 0 means defaultMaxMemory. If more is already
// used, growth stops at once, and Sweep gradually evicts buckets down to the limit.
func (s *Store) SetMaxMemory(n int64) {
	if n <= 0 {
		n = defaultMaxMemory
	}
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	s.memory.max.Store(n)
	s.memory.ceiling.Store(max(n, s.memory.used.Load()))
}

// lowerCeiling lowers the ceiling to the current usage, but not below the configured limit. It
// returns the bytes still used above that limit.
func (m *memory) lowerCeiling() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	used, bound := m.used.Load(), m.max.Load()
	m.ceiling.Store(max(bound, min(m.ceiling.Load(), used)))
	return max(0, used-bound)
}
