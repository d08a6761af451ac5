package decide

import (
	"bytes"
	"hash/maphash"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

const (
	denialEntries = 1 << 14
	denialWays    = 4    // entries per cache set; each key maps to one set
	maxDenialKey  = 1024 // bytes; denials of longer keys are not cached
	// denialTime is the longest time that a denial is cached. For the same time afterwards, a gate
	// limits how many requests are forwarded to the key's owner.
	denialTime = second
)

// denialCache keeps the denials that other nodes sent for their buckets, for at most one second
// (denialTime). This node repeats them without forwarding, so a client over its limit costs the
// bucket's owner almost nothing. It is a set-associative cache. Lookups take no lock and allocate
// nothing.
//
// After a cached denial, the owners of the check's other buckets are normally not asked. So the true wait may be longer
// than the reply says. RL.TOP counts cached denials like all others.
type denialCache struct {
	seed    maphash.Seed
	entries [denialEntries]atomic.Pointer[denial]
	// tags has one byte of the key's hash for each entry. Most lookups miss, and then
	// read only this array, which is an eighth of the size.
	tags [denialEntries / denialWays]atomic.Uint32
	// returnedAt has, for each set, the last time at which a request of this node may have returned
	// units to one of its buckets. The denial of an earlier request is not cached.
	returnedAt [denialEntries / denialWays]atomic.Int64
}

// set returns the entries that can hold key, the number of their set, and the tag of key.
func (c *denialCache) set(key []byte) (entries []atomic.Pointer[denial], set uint64, tag uint8) {
	h := maphash.Bytes(c.seed, key)
	set = h % (denialEntries / denialWays)
	return c.entries[set*denialWays : (set+1)*denialWays], set, uint8(h >> 56)
}

// cacheLookup is what the cache knows about a request.
type cacheLookup struct {
	denial     *denial // set if the owner would deny the request
	gate       *gate   // limits requests to the owner; set if a cached denial has just expired
	otherCosts bool    // the bucket has a cached denial that does not apply to this cost
}

// find returns the cached denial of bucket b that applies to req at its arrival time. If that
// denial has just expired, find returns its gate instead, which limits forwarding to the owner.
func (c *denialCache) find(b remoteBucket, req *limit.Request, arrived int64) (found cacheLookup) {
	if req.ID != 0 { // only the bucket's owner knows whether this ID already has a reservation
		return found
	}
	entries, set, tag := c.set(contenderOrKey(b.ref))
	all := c.tags[set].Load()
	for i := range entries {
		if uint8(all>>(8*i)) != tag {
			continue
		}
		switch d := entries[i].Load(); {
		case d == nil || arrived >= d.expires+denialTime || !d.matches(&b):
		case d.ref.Contender != nil && d.sent <= c.lastReturn(d.ref.Key).Load(): // deleteKey does not find the sets of contenders
		case !d.covers(unitsNeeded(b.ref.Request(*req))):
			found.otherCosts = true
		case arrived >= d.expires:
			found.gate = &d.traffic.gate
		default:
			return cacheLookup{denial: d}
		}
	}
	return found
}

// store caches a denial from the owner of b. It replaces the entry for the same bucket and cost, or
// otherwise the entry of the cache set that expires first. The denial expires after
// decision.WaitMS, but at most one second (denialTime), counted from when the request was sent. So
// the cache never denies a client that has waited as long as it was told to.
func (c *denialCache) store(b remoteBucket, req limit.Request, decision limit.Decision, sent, now int64) {
	if len(contenderOrKey(b.ref)) > maxDenialKey || req.ID != 0 || b.ref.Spec.Algorithm == limit.Concurrency {
		return
	}
	if b.ref.Penalty != 0 && !b.ref.Trial {
		return // a client's peek starts no penalty, so the next real request must reach the owner
	}
	if b.ref.Penalty != 0 && decision.WaitMS >= 0 && decision.WaitMS <= account.ReservedWaitMS {
		return // reserved units may be the cause, and their settlement ends the denial or lets a penalty start
	}
	d := new(newDenial(b, req, decision, sent, now))
	entries, set, tag := c.set(contenderOrKey(b.ref))
	if sent < c.returnedAt[set].Load() {
		return
	}
	way := 0
	for i := range entries {
		old := entries[i].Load()
		if old != nil && old.units == d.units && old.matches(&b) {
			way, d.traffic = i, old.traffic
			d.ref.Key, d.ref.Contender = old.ref.Key, old.ref.Contender
			break
		}
		if expiry(old) < expiry(entries[way].Load()) {
			way = i
		}
	}
	if d.traffic == nil {
		if d.expires <= now {
			// Do not cache a denial that has already expired. It could only help requests that wait
			// for this reply, and requests wait only if the bucket has an earlier cache entry.
			return
		}
		d.traffic = &deniedTraffic{gate: gate{permits: 1}}
		d.ref.Key, d.ref.Contender = bytes.Clone(b.ref.Key), bytes.Clone(b.ref.Contender)
	}
	entries[way].Store(d)
	if sent < c.returnedAt[set].Load() { // deleteKey ran meanwhile, and may have missed d
		entries[way].CompareAndSwap(d, nil)
	}
	c.tags[set].And(^(0xff << (8 * way)))
	c.tags[set].Or(uint32(tag) << (8 * way))
}

// expiry returns when d expires, or 0 for an empty entry.
func expiry(d *denial) int64 {
	if d == nil {
		return 0
	}
	return d.expires
}

// deleteCostlier deletes the bucket's cached denials of requests that needed more than the given
// units. The caller is about to charge the bucket, which would make their cached waits too short.
func (c *denialCache) deleteCostlier(b remoteBucket, units int64) {
	c.deleteFunc(contenderOrKey(b.ref), func(d *denial) bool { return d.units > units && d.matches(&b) })
}

func (c *denialCache) deleteFunc(key []byte, del func(*denial) bool) {
	entries, _, _ := c.set(key)
	for i := range entries {
		if d := entries[i].Load(); d != nil && del(d) {
			entries[i].CompareAndSwap(d, nil)
		}
	}
}

// deleteKey deletes the cached denials of a key, and keeps those in flight from being cached.
func (c *denialCache) deleteKey(key []byte, now int64) {
	c.lastReturn(key).Store(now)
	c.deleteFunc(key, func(d *denial) bool { return bytes.Equal(d.ref.Key, key) })
}

// lastReturn returns the element of returnedAt for the key of a bucket.
func (c *denialCache) lastReturn(key []byte) *atomic.Int64 {
	_, set, _ := c.set(key)
	return &c.returnedAt[set]
}

// DeleteAllDenials empties the denial cache, and forgets the last denials.
func (e *Engine) DeleteAllDenials() {
	if e.denials == nil {
		return
	}
	for i := range e.denials.entries {
		e.denials.entries[i].Store(nil)
	}
	e.lastDenials.visitAll(func(*row[denial]) bool { return true })
}
