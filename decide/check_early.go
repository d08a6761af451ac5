package decide

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
)

// This file has the sender's conditions for an early charge; see rounds. The owner's are in state.Store.TakeEarly.

const (
	// carefulAfterDenial is how long, in seconds, a bucket's denial or failure rules out early charges for the
	// checks that have this bucket. It exceeds denialTime, so the requests of a flood never get one again.
	carefulAfterDenial = 5
	// carefulAfterMove is how long a slot's new version rules out all early charges. More slots are likely
	// to follow, and their new owners cannot give back what the old ones have charged.
	carefulAfterMove = second
)

// caution is what a node or gateway has recently seen that speaks against early charges.
type caution struct {
	seed maphash.Seed
	// denied has the upper half of a bucket's hash, and the Unix second of its last denial. A bucket can
	// displace another, which costs at most a give-back.
	denied [denialEntries]atomic.Uint64

	newestSlot atomic.Uint64 // the highest slot version
	movedAt    atomic.Int64  // when it last rose
}

// denial returns the entry for a bucket, and the value that it has after a denial at now.
func (c *caution) denial(key []byte, now int64) (entry *atomic.Uint64, value uint64) {
	h := maphash.Bytes(c.seed, key)
	return &c.denied[h%denialEntries], h>>32<<32 + uint64(now/second)
}

func (c *caution) noteDenial(key []byte, now int64) {
	entry, value := c.denial(key, now)
	entry.Store(value)
}

// allowsEarly reports whether nothing speaks against early charges for k. It notes k's slot versions.
func (c *caution) allowsEarly(k *check, now int64) bool {
	for i := range k.buckets {
		if newest := c.newestSlot.Load(); k.remoteVersions[i] > newest {
			if c.newestSlot.Store(k.remoteVersions[i]); newest != 0 {
				c.movedAt.Store(now)
			}
		}
		// The denial's time may be a little later than now.
		if entry, value := c.denial(k.buckets[i].Key, now+second); value-entry.Load() <= carefulAfterDenial {
			return false
		}
	}
	return now-c.movedAt.Load() >= carefulAfterMove
}

// noteDenials records the buckets of the part that were denied, or whose owner has failed.
func (part *ownerPart) noteDenials() {
	for i := range part.buckets {
		if part.outcome != outcomeAnswered || isDenial(part.decisions[i]) {
			part.e.caution.noteDenial(part.buckets[i].Key, part.e.cfg.Clock())
		}
	}
}

// mayChargeEarly reports whether the part's owner would charge early if its buckets were full. Otherwise the
// request is a plain peek, whose loss leaves no doubt. This node's own part needs no round trip, and so no early charge.
func (part *ownerPart) mayChargeEarly() bool {
	if !part.remote {
		return false
	}
	for i, rule := range part.rules {
		bucket := &part.buckets[i]
		if !bucket.MayChargeEarly(part.req, bucket.Spec.Burst, 0) {
			return false
		}
		// A request of the other policy could change the bucket's rate, which rules out a give-back.
		if bucket.Spec.Algorithm == limit.TokenBucket && rule.Name != "" && part.e.cfg.Policies.View().HasSharedBucket(rule) {
			return false
		}
	}
	return true
}
