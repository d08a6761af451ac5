package decide

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
)

const (
	tableBytes   = 16 << 20 // the memory of one bucketTable
	tableShards  = 16
	tableSamples = 8   // rows that one eviction compares
	rowBytes     = 320 // a row without its key and its log, and its part of the map
)

// bucketTable holds a value for each of some buckets, in bounded memory. If that is full, it evicts the
// values that end first, so short windows make room for long ones, and customers' quotas only if nothing
// else is left. It is safe for concurrent use.
type bucketTable[V any] struct {
	seed    maphash.Seed
	evicted func(*V) // may be nil

	rows   atomic.Int64
	hashes [1 << 14]atomic.Int32 // rows by hash, so that most lookups of other buckets take no lock
	shards [tableShards]tableShard[V]
}

type tableShard[V any] struct {
	mu        sync.Mutex
	rows      map[bucketID]*row[V]
	bytes     int64
	customers int // rows with that flag
}

type bucketID struct {
	slot uint16
	key  string
}

type row[V any] struct {
	value V
	until int64 // when the value stops to matter
	extra int64 // its bytes beyond rowBytes
	id    bucketID

	customer bool // the bucket is the quota of a client with a record
}

// goesBefore reports whether r is evicted rather than other.
func (r *row[V]) goesBefore(other *row[V]) bool {
	if r.customer != other.customer {
		return other.customer
	}
	return r.until < other.until
}

func (r *row[V]) bytes() int64 { return rowBytes + int64(len(r.id.key)) + r.extra }

func newBucketTable[V any](evicted func(*V)) *bucketTable[V] {
	return &bucketTable[V]{seed: maphash.MakeSeed(), evicted: evicted}
}

func (t *bucketTable[V]) count(hash uint64) *atomic.Int32 {
	return &t.hashes[hash%uint64(len(t.hashes))]
}

// put calls change, under a lock, with the row of a bucket. A new row has the zero value.
func (t *bucketTable[V]) put(slot uint16, key []byte, change func(*row[V])) {
	hash := maphash.Bytes(t.seed, key)
	s := &t.shards[hash%tableShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rows[bucketID{slot, string(key)}]
	if r == nil {
		if s.rows == nil {
			s.rows = map[bucketID]*row[V]{}
		}
		r = &row[V]{id: bucketID{slot, string(key)}}
		s.rows[r.id] = r
		t.rows.Add(1)
		t.count(hash).Add(1)
	} else {
		s.account(r, -1)
	}
	change(r)
	for s.account(r, 1); s.bytes > tableBytes/tableShards; {
		first := s.firstToGo(r) // if that is r, the shard fits again
		if t.remove(s, first); t.evicted != nil {
			t.evicted(&first.value)
		}
	}
}

// account adds r to the shard's sums if sign is 1, and takes it out if sign is -1.
func (s *tableShard[V]) account(r *row[V], sign int) {
	s.bytes += int64(sign) * r.bytes()
	if r.customer {
		s.customers += sign
	}
}

// firstToGo compares first with a sample of the rows. The sample grows until it has a stranger, if there is one.
func (s *tableShard[V]) firstToGo(first *row[V]) *row[V] {
	left := tableSamples
	for _, r := range s.rows {
		if r.goesBefore(first) {
			first = r
		}
		if left--; left <= 0 && (!first.customer || s.customers == len(s.rows)) {
			break
		}
	}
	return first
}

func (t *bucketTable[V]) remove(s *tableShard[V], r *row[V]) {
	if delete(s.rows, r.id); len(s.rows) == 0 {
		s.rows = nil // a map never shrinks
	}
	s.account(r, -1)
	t.rows.Add(-1)
	t.count(maphash.String(t.seed, r.id.key)).Add(-1)
}

// visit calls use, under a lock, if a bucket has a row. It deletes the row if use returns true.
func (t *bucketTable[V]) visit(slot uint16, key []byte, use func(*row[V]) (remove bool)) {
	if t.rows.Load() == 0 {
		return
	}
	hash := maphash.Bytes(t.seed, key)
	if t.count(hash).Load() == 0 {
		return
	}
	s := &t.shards[hash%tableShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.rows[bucketID{slot, string(key)}]; r != nil && use(r) {
		t.remove(s, r)
	}
}

func (t *bucketTable[V]) delete(slot uint16, key []byte) {
	t.visit(slot, key, func(*row[V]) bool { return true })
}

// visitAll is visit for all rows.
func (t *bucketTable[V]) visitAll(use func(*row[V]) (remove bool)) {
	for i := range t.shards {
		t.visitShard(i, use)
	}
}

func (t *bucketTable[V]) visitShard(i int, use func(*row[V]) (remove bool)) {
	s := &t.shards[i%tableShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.rows {
		if use(r) {
			t.remove(s, r)
		}
	}
}
