package state

import (
	"bytes"
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// kind says what an entry stands for. Every kind is stored as a bucket, in the slot of the bucket to which it
// belongs. So files, replicas and handovers carry all kinds alike, and tell them apart by the prefixes of their keys.
type kind uint8

const (
	keyKind        kind = iota // the bucket of an RL.ALLOW key
	bucketKind                 // the bucket of a policy or of an Envoy domain
	penaltyKind                // see penalty.go
	closedKind                 // the previous window of a quota; see closed.go
	keptKind                   // a kept count; see kept.go
	keptClosedKind             // the previous window of a kept count
	keptResetKind              // the reset of the bucket to which a quota has moved; it has one unit in the window of that reset
	bucketMarkKind             // the reset of a policy's bucket in a slot with gaps; see marks.go
	keyMarkKind                // the same for an RL.ALLOW key
	flushMarkKind              // the same for all RL.ALLOW keys of the slot
	kindCount
)

// kinds says how each kind is treated. No policy's key begins with one of the prefixes, because they are overlong
// encodings of a name's length. Files contain them.
var kinds = [kindCount]struct { //nolint:gochecknoglobals // a read-only table
	prefix string
	evict  eviction
	sweep  lifetime
	merge  combination // with a copy that returns after a takeover
	backup combination // with the copy in a backup, when it is restored; backups lack what is ignored
}{
	keyKind:        {"", byUse, untilFull, addUnits, lessLeft},
	bucketKind:     {"", byUse, untilFull, addUnits, lessLeft},
	penaltyKind:    {"\x80\x00", last, untilFull, longerPenalty, longerPenalty},
	closedKind:     {"\x80\x80\x80\x00", byUse, untilFull, laterWindow, laterWindow},
	keptKind:       {"\x81\x00u", first, withDetour, addUnits, ignored},
	keptClosedKind: {"\x81\x00c", first, withDetour, laterWindow, ignored},
	keptResetKind:  {"\x81\x00r", first, withDetour, earlierReset, ignored},
	bucketMarkKind: {"\x80\x80\x00p", last, withGaps, repeatReset, ignored},
	keyMarkKind:    {"\x80\x80\x00k", last, withGaps, repeatReset, ignored},
	flushMarkKind:  {"\x80\x80\x00f", last, withGaps, repeatReset, ignored},
}

// eviction is when an entry is evicted, among those of its rank.
type eviction uint8

const (
	byUse eviction = iota
	first          // and for a stranger, it is not stored while memory is full
	last
)

// lifetime is when a sweep or a tidying deletes an entry.
type lifetime uint8

const (
	untilFull  lifetime = iota
	withDetour          // see TidyKept
	withGaps            // see SetGaps
)

// combination is how two copies of an entry become one.
type combination uint8

const (
	ignored       combination = iota
	addUnits                  // the higher count of each period between two gaps
	lessLeft                  // the copy with less left
	laterWindow               // the later window; two copies of one window are combined as buckets are
	longerPenalty             // the penalty that ends later
	repeatReset               // the reset is repeated on the units from before it
	earlierReset              // the copy from the earlier window
)

// kindOf returns the kind of the entry with a key in the namespace of policies.
func kindOf(key []byte) kind {
	if len(key) > 0 && key[0] >= 0x80 {
		for k := bucketKind + 1; k < kindCount; k++ {
			if prefix := kinds[k].prefix; key[0] == prefix[0] && bytes.HasPrefix(key, []byte(prefix)) {
				return k
			}
		}
	}
	return bucketKind
}

func (r *Record) kind() kind {
	if r.Policy {
		return kindOf(r.Key)
	}
	return keyKind
}

func (k kind) isKept() bool   { return kinds[k].sweep == withDetour }
func (k kind) isClosed() bool { return kinds[k].merge == laterWindow }

// isQuota reports whether an entry with spec belongs to a quota. A closed window may be shorter than a day.
func (k kind) isQuota(spec *limit.Spec) bool { return policy.IsQuota(*spec) || k.isClosed() }

// rekey returns the key of kind to that has the same rest after its prefix as key, which is of kind k.
func (k kind) rekey(key []byte, to kind) []byte {
	return slices.Concat([]byte(kinds[to].prefix), key[len(kinds[k].prefix):])
}

// bucketKey returns the key of the policy's bucket to which the entry with a key belongs, or nil if there is none.
func (k kind) bucketKey(key []byte) []byte {
	switch {
	case k == keyKind, k == keyMarkKind, k == flushMarkKind:
		return nil
	case k.isKept():
		_, bucket := parseKept(key)
		return bucket
	}
	return key[len(kinds[k].prefix):]
}

// related returns the address of the entry of kind k that belongs to the bucket or kept count at, or the reverse.
func (s *Store) related(at *address, k kind) *address {
	return new(s.locatePolicy(at.slot.number, at.kind.rekey(at.key, k)))
}

// countOf returns the bucket or the kept count whose closed window or reset is at an address, or else that address.
func (s *Store) countOf(at *address) *address {
	switch {
	case at.kind.isKept():
		return s.related(at, keptKind)
	case at.kind == closedKind:
		return s.related(at, bucketKind)
	}
	return at
}
