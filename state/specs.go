package state

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"unique"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

const (
	specChunk  = 1 << 10                // spec IDs per chunk of the spec table
	specChunks = 1 << 14                // chunks in the spec table
	maxSpecs   = specChunk * specChunks // 16.7 million different specs
)

// specTable interns specs, so that an entry stores a 4-byte ID instead of a 40-byte spec. Specs are
// reference counted, and each entry holds one reference.
//
// Reading an entry's spec requires only its slot's lock, and no atomics. A record is written before
// its ID is returned and cleared after its last release, and the slots' locks order all reads in
// between.
type specTable struct {
	chunks [specChunks]*[specChunk]*specRecord
	count  atomic.Int32 // of the distinct specs in use

	mu   sync.RWMutex // write-locked to add or remove a spec, read-locked to reference an existing one
	ids  map[specKey]uint32
	free []uint32 // released IDs, available for reuse
	peak int      // largest size of the ids map since it was last rebuilt

	// released has the last records that were removed, the newest first. A bucket that tiers share changes its spec
	// with nearly every charge, and would otherwise allocate a record each time.
	released [8]*specRecord
}

// specKey is a spec with the terms of a bill. The buckets of one plan share both.
type specKey struct {
	spec  limit.Spec
	terms unique.Handle[account.Terms] // zero without terms
}

// internTerms returns the value of specKey.terms. t may be nil.
func internTerms(t *account.Terms) (h unique.Handle[account.Terms]) {
	if t != nil && *t != (account.Terms{}) {
		h = unique.Make(*t)
	}
	return h
}

// flag returns termsFlag if k has terms.
func (k *specKey) flag() uint32 {
	if k.terms == (unique.Handle[account.Terms]{}) {
		return 0
	}
	return termsFlag
}

func (k *specKey) bytes() int64 {
	if k.flag() == 0 {
		return specBytes
	}
	return specBytes + termsBytes
}

type specRecord struct {
	specKey
	plainTerms *account.Terms // the value of the handle, which can then be read without a copy, or nil
	refs       atomic.Int64
}

func newSpecTable() *specTable { return &specTable{ids: map[specKey]uint32{}} }

// at returns the spec with the given ID, ignoring any flags in the high bits. The caller must hold
// a reference to the spec, or the slot lock of an entry that does.
func (t *specTable) at(id uint32) *limit.Spec { return &t.record(id).spec }

// terms is like at, for the terms.
func (t *specTable) terms(id uint32) account.Terms {
	if id&termsFlag == 0 {
		return account.Terms{}
	}
	return *t.record(id).plainTerms
}

func (t *specTable) record(id uint32) *specRecord {
	return t.chunks[id/specChunk%specChunks][id%specChunk]
}

// acquire takes a reference to spec and returns its ID, and the bytes that it adds if it is new in
// the table. ok is false if the table is full.
func (t *specTable) acquire(spec specKey) (id uint32, added int64, ok bool) {
	t.mu.RLock()
	if id, ok = t.ids[spec]; ok {
		t.record(id).refs.Add(1)
	}
	t.mu.RUnlock()
	if ok {
		return id, 0, true
	}
	return t.add(spec)
}

// nearlyFull reports whether decisions must add no spec. The rest of the table is for those that have passed
// this test, so that none fails after it has charged a part of its buckets.
func (t *specTable) nearlyFull() bool { return t.count.Load() > maxSpecs-maxSpecs/16 }

func (t *specTable) add(spec specKey) (id uint32, added int64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id, ok = t.ids[spec]; ok { // another goroutine added the spec first
		t.record(id).refs.Add(1)
		return id, 0, true
	}
	if n := len(t.free); n > 0 {
		id, t.free = t.free[n-1], t.free[:n-1]
	} else {
		if len(t.ids) == maxSpecs {
			return 0, 0, false
		}
		id = uint32(len(t.ids)) // with no released IDs, exactly 0..len-1 are in use
	}
	chunk := &t.chunks[id/specChunk]
	if *chunk == nil {
		*chunk = new([specChunk]*specRecord)
	}
	r := t.recordFor(spec)
	r.refs.Store(1)
	(*chunk)[id%specChunk] = r
	t.ids[spec] = id
	t.count.Add(1)
	t.peak = max(t.peak, len(t.ids))
	return id, spec.bytes(), true
}

// recordFor returns a released record of spec, or else a new one. It needs the write lock.
func (t *specTable) recordFor(spec specKey) *specRecord {
	for _, r := range t.released {
		if r != nil && r.specKey == spec {
			return r
		}
	}
	r := &specRecord{specKey: spec}
	if spec.flag() != 0 {
		r.plainTerms = new(spec.terms.Value())
	}
	return r
}

// release drops a reference to a spec, and returns the bytes that are freed if it was the last.
func (t *specTable) release(id uint32) (freed int64) {
	id &= maxSpecs - 1
	if t.record(id).refs.Add(-1) > 0 {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// Check the reference count again under the lock. Since it reached zero, another goroutine may
	// have acquired the spec, removed it, or reused its ID. Any record without references is safe
	// to remove.
	r := t.record(id)
	if r == nil || r.refs.Load() > 0 {
		return 0
	}
	t.chunks[id/specChunk][id%specChunk] = nil
	delete(t.ids, r.specKey)
	t.count.Add(-1)
	t.free = append(t.free, id)
	if !slices.Contains(t.released[:], r) {
		copy(t.released[1:], t.released[:])
		t.released[0] = r
	}
	return r.bytes()
}

// compact rebuilds the ids map once it is down to a quarter of its peak, because Go maps never
// release memory.
func (t *specTable) compact() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.peak < specChunk || len(t.ids) > t.peak/4 {
		return
	}
	ids := make(map[specKey]uint32, len(t.ids))
	maps.Copy(ids, t.ids)
	t.ids, t.peak = ids, len(ids)
}

// assign gives e another spec, unless the spec table is full. The caller must add grown to the memory account.
func (t *specTable) assign(e *entry, next specKey) (grown int64) {
	if t.record(e.bits).specKey == next {
		return 0
	}
	id, grown, ok := t.acquire(next)
	if ok {
		grown -= t.release(e.bits)
		e.bits = e.bits&^(maxSpecs-1)&^termsFlag | id | next.flag()
	}
	return grown
}

// keyOf returns the spec and the terms of r, which replaces e if that is not nil. Most records have the terms of their entry.
func (t *specTable) keyOf(r *Record, e *entry) specKey {
	if e != nil && r.Terms != nil && t.terms(e.bits) == *r.Terms {
		return specKey{r.Spec, t.record(e.bits).terms}
	}
	return specKey{r.Spec, internTerms(r.Terms)}
}

// keepsTerms reports whether e, which has c's spec, has the same terms after c.
func (t *specTable) keepsTerms(c *change, e *entry) bool {
	if e.bits&termsFlag == 0 {
		return c.by == nil
	}
	return c.bucket.A == e.a && t.record(e.bits).plainTerms.Fit(c.by, &c.spec, c.bucket.B)
}

// fullIn returns the nanoseconds until e's bucket is full, or 0 if it is full now or e is nil.
func (t *specTable) fullIn(sl *slot, e *entry, now int64) int64 {
	if e == nil {
		return 0
	}
	return limit.FullIn(*t.at(e.bits), new(sl.bucket(e)), now)
}
