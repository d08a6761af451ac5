package client

import (
	"hash/maphash"
	"math/bits"
	"strings"
	"sync/atomic"
)

// lossyCache is a fixed-size, lock-free hash table in which a new entry may overwrite another key.
// A lost entry costs only a round trip, and a flood of keys cannot grow the table.
type lossyCache[V any] struct {
	seed  maphash.Seed
	cells []atomic.Pointer[entry[V]] // the length is a power of two, or 0 if the cache is disabled
	used  atomic.Bool                // saves the lookups until the first entry is stored; never set if the cache is disabled
}

type entry[V any] struct {
	key   decisionKey
	value V
}

// matches reports whether e is non-nil and has the key q.
func (e *entry[V]) matches(q *decisionKey) bool { return e != nil && e.key == *q }

func newLossyCache[V any](size int) *lossyCache[V] {
	t := &lossyCache[V]{seed: maphash.MakeSeed()}
	if size > 0 {
		t.cells = make([]atomic.Pointer[entry[V]], 1<<bits.Len(uint(size-1)))
	}
	return t
}

// candidates returns the two cells that can hold q. With only one cell per key, colliding keys
// would keep overwriting each other even in a nearly empty cache.
func (t *lossyCache[V]) candidates(q *decisionKey) [2]*atomic.Pointer[entry[V]] {
	hash, last := maphash.Comparable(t.seed, *q), uint64(len(t.cells)-1)
	return [2]*atomic.Pointer[entry[V]]{&t.cells[hash&last], &t.cells[hash>>32&last]}
}

// get returns the cached value for q, or nil.
func (t *lossyCache[V]) get(q *decisionKey) *V {
	if !t.used.Load() {
		return nil
	}
	for _, cell := range t.candidates(q) {
		if e := cell.Load(); e.matches(q) {
			return &e.value
		}
	}
	return nil
}

func (t *lossyCache[V]) put(q *decisionKey, value V) {
	if len(t.cells) == 0 {
		return
	}
	if !t.used.Load() { // a write for each entry would slow down the readers
		t.used.Store(true)
	}
	e := &entry[V]{key: *q, value: value}
	for _, text := range []*string{&e.key.subject, &e.key.tier, &e.key.endpoint, &e.key.attrs} {
		// Copy each string before storing it. It may be a substring of a large request, which would
		// otherwise stay in memory.
		*text = strings.Clone(*text)
	}
	cells := t.candidates(q)
	first, second := cells[0].Load(), cells[1].Load()
	if second.matches(q) || second == nil && first != nil && !first.matches(q) {
		cells[1].Store(e)
	} else {
		cells[0].Store(e)
	}
}

// remove deletes the cached value for q, if any.
func (t *lossyCache[V]) remove(q *decisionKey) {
	if !t.used.Load() {
		return
	}
	for _, cell := range t.candidates(q) {
		if e := cell.Load(); e.matches(q) {
			cell.CompareAndSwap(e, nil)
		}
	}
}
