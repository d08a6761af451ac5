package state

import "github.com/rlserver/rlserver/limit"

// entry stores one bucket in a slab, where its key follows it. It must contain no pointers, because the
// garbage collector does not read slabs. The slot's lock guards the entry and its key.
type entry struct {
	counts
	chunk  uint32 // index of the entry's chunk in the slab
	keyLen uint32
}

// counts is the part of an entry that stays the same when the entry moves.
type counts struct {
	a, b        int64  // limit.Bucket's A and B; the high 24 bits of b refine the last charge's time
	bits        uint32 // spec ID, kind and flags
	chargedStep uint32 // time of the last charge, in steps of about 268 ms
}

// extra holds the fields that most entries do not need, which keeps entry small. They serve sliding
// logs, sliding windows, debt (units used beyond the capacity) and request IDs.
type extra struct {
	c    int64      // limit.Bucket.C: a sliding window's previous units, or a token bucket's debt
	log  *limit.Log // limit.Bucket.Log: the charges of a sliding log
	rare *rare      // nil without request IDs and a pause
}

// rare holds the fields for request IDs and pauses, so that extra stays at 24 bytes.
type rare struct {
	ids    *limit.Reservations    // limit.Bucket.Reservations
	copied [collectorCount]uint32 // how many ended requests the journal and the replica have each read, modulo 2^32
	pause  *limit.PauseSpan       // limit.Bucket.Pause, or nil
}

// Above the spec ID, entry.bits has the kind in four bits, and then the flags.
const (
	kindShift  = 24
	kindMask   = 15 << kindShift
	strictFlag = 1 << 30 // the bucket must not be evicted while it has used units
	// installedFlag is set until the first charge of a bucket from the disk or from another node.
	installedFlag = 1 << 29
	termsFlag     = 1 << 28 // the spec comes with the terms of a bill
	siblingFlag   = 1 << 31 // the entry is one of several buckets of an RL.ALLOW key
)

func (e *entry) kind() kind { return kind(e.bits & kindMask >> kindShift) }

// policy reports whether e is in the namespace of policies, as all but the first bucket of an RL.ALLOW key are.
func (e *entry) policy() bool { return e.bits&kindMask != 0 }

// strict reports whether e is protected from eviction and emptied after a data loss.
func (e *entry) strict() bool { return e.bits&strictFlag != 0 }

func (e *entry) setStrict(strict bool) {
	if e.bits &^= strictFlag; strict {
		e.bits |= strictFlag
	}
}

// matches reports whether e has the address's key and kind. It does not compare hashes.
func (e *entry) matches(at *address) bool {
	return e.kind() == at.kind && string(e.key()) == string(at.key)
}

// bucket unpacks e's state for package limit.
func (s *slab) bucket(e *entry) (b limit.Bucket) {
	s.load(e, &b)
	return b
}

// load unpacks e's state into b, which must be zero. Filling b in place saves a copy in each decision,
// compared with the method bucket.
func (s *slab) load(e *entry, b *limit.Bucket) {
	b.A, b.B = e.a, e.b&countMask
	if x := s.extra(e); x != nil {
		b.C, b.Log, b.Reservations = x.c, x.log, x.reservations()
		if x.rare != nil && x.rare.pause != nil {
			b.Pause = *x.rare.pause
		}
	}
}

// put stores b in e, keeping the time of the last charge.
func (s *slab) put(e *entry, b *limit.Bucket) {
	e.a, e.b = b.A, e.b&^countMask|b.B
	switch x := s.extra(e); {
	case b.C == 0 && b.Log == nil && !needsRare(b):
		if x != nil {
			s.setExtra(e, nil)
		}
	case x != nil && x.reservations() == b.Reservations && (x.rare != nil) == needsRare(b):
		x.c, x.log = b.C, b.Log
		if x.rare != nil {
			x.rare.pause = pauseOf(b)
		}
	default:
		s.setExtra(e, newExtra(b))
	}
}

func needsRare(b *limit.Bucket) bool { return b.Reservations != nil || b.Pause.End != 0 }

func pauseOf(b *limit.Bucket) *limit.PauseSpan {
	if b.Pause.End == 0 {
		return nil
	}
	return new(b.Pause)
}

func newExtra(b *limit.Bucket) *extra {
	if !needsRare(b) {
		return &extra{c: b.C, log: b.Log}
	}
	// Allocate the extra and rare structs together, which saves a CPU cache miss on access.
	both := &struct {
		extra
		fields rare
	}{extra{c: b.C, log: b.Log}, rare{ids: b.Reservations, pause: pauseOf(b)}}
	both.rare = &both.fields
	return &both.extra
}

// reservations returns the request IDs, or nil. x may be nil.
func (x *extra) reservations() *limit.Reservations {
	if x == nil || x.rare == nil {
		return nil
	}
	return x.rare.ids
}

// The heap bytes that count towards the memory limit. Tests compare them with the real heap.
const (
	entryBytes = 32  // the entry struct
	indexBytes = 24  // an entry's part of the tree, the lookup cache and the slab's overhead, at typical load
	extraBytes = 40  // the extra struct and a part of its chunk's extras, if the entry has one
	rareBytes  = 24  // the rare struct, if the entry has request IDs or a pause
	pauseBytes = 16  // in addition, for a pause
	specBytes  = 128 // each distinct spec in the spec table
	termsBytes = 192 // in addition, if it has terms
)

// keyBytes returns the memory used by a key of n bytes. The result is approximate if the key needs a
// chunk of its own.
func keyBytes(n int) int64 {
	size := int64(entrySize(n))
	if size > maxSharedBytes {
		size += size / 8
	}
	return size - entryBytes
}

// stateBytes returns the memory that b needs outside the entry struct.
func stateBytes(b *limit.Bucket) int64 {
	if b.Pause.End != 0 {
		return extraBytes + rareBytes + pauseBytes + b.Reservations.Bytes()
	}
	if b.Reservations != nil {
		return extraBytes + rareBytes + b.Log.Bytes() + b.Reservations.Bytes()
	}
	if b.C == 0 && b.Log == nil {
		return 0
	}
	return extraBytes + b.Log.Bytes()
}

// newBytes returns the memory needed for a new entry with bucket b and a key of n bytes.
func newBytes(n int, b *limit.Bucket) int64 {
	return entryBytes + indexBytes + keyBytes(n) + stateBytes(b)
}

// bytes returns e's accounted memory.
func (s *slab) bytes(e *entry) int64 { return newBytes(int(e.keyLen), new(s.bucket(e))) }

// The time of the last charge is stored in steps of 2^28 ns (about 268 ms), modulo 2^32, so it
// wraps after 36 years. It is read as up to 32 years in the past, or up to 4.5 years in the future
// in case the clock went back.
const (
	stepShift = 28
	stepsBack = 1 << 29
)

func steps(now int64) uint32 { return uint32(now >> stepShift) }

// Bucket.B is at most limit.MaxUnits, so it needs only the low 40 bits of entry.b. The high 24 bits
// refine the time of the last charge from steps of 268 ms to 16 ns.
const (
	countMask = 1<<40 - 1
	fineShift = 64 - stepShift
)

// setCharged records the time of the last charge.
func (e *entry) setCharged(now int64) {
	e.chargedStep = steps(now)
	e.b = e.b&countMask | now<<fineShift&^countMask
}

// charged returns the time of the last charge, rounded down to 16 ns. For a
// bucket from the disk or from another node, it is the time of its arrival.
func (e *entry) charged(now int64) int64 {
	ago := int64(steps(now)-e.chargedStep+stepsBack) - stepsBack
	return (now>>stepShift-ago)<<stepShift | int64(uint64(e.b&^countMask)>>fineShift)
}

// idle returns the nanoseconds since the last charge, or 0 if the clock has gone back.
func (e *entry) idle(now int64) int64 { return max(now-e.charged(now), 0) }
