package decide

import (
	"bytes"
	"hash/maphash"
	"math/bits"
	"sync/atomic"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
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

// remoteBucket identifies a bucket that another node owns. A cached denial stops matching when the
// policy version or the slot version changes.
type remoteBucket struct {
	ref           *policy.Ask
	policyVersion uint64 // 0 for a key of Allow
	slotVersion   uint64
}

// denial is a cached "denied" reply from a bucket's owner. Until it expires, this node denies
// matching requests without forwarding them. It is immutable.
type denial struct {
	ref           policy.Ask // the denied bucket; holds its own copies of the key and the contender
	policyVersion uint64
	slotVersion   uint64
	units         int64          // how many units the denied request needed
	decision      limit.Decision // the owner's reply
	steady        bool           // the bucket's units become available at a constant rate

	sent      int64
	expires   int64
	allowedAt int64 // when the owner would allow the request; 0 for never
	fullAt    int64

	traffic *deniedTraffic
}

// deniedTraffic is the mutable state of a cached denial. A new denial of the same bucket and cost
// inherits it, so that waiting requests and unreported counts are not lost.
type deniedTraffic struct {
	gate       gate
	unreported atomic.Int64 // denials from the cache that the owner does not know of
}

// newDenial returns the denial for an owner's reply. It shares b's key.
func newDenial(b remoteBucket, req limit.Request, decision limit.Decision, sent, now int64) denial {
	d := denial{
		ref: *b.ref, policyVersion: b.policyVersion, slotVersion: b.slotVersion, units: unitsNeeded(b.ref.Request(req)),
		decision: decision, sent: sent, expires: sent + denialTime, fullAt: now + decision.ResetMS*millisecond,
	}
	if wait := decision.WaitMS * millisecond; wait >= 0 {
		d.expires, d.allowedAt = sent+min(denialTime, wait), now+wait
	}
	d.steady = b.ref.Spec.Algorithm <= limit.LeakyBucket && b.ref.Penalty == 0 && !d.showsPause(now)
	return d
}

// showsPause reports whether the owner withholds units that the time until the bucket is full says it has.
func (d *denial) showsPause(now int64) bool {
	if d.policyVersion != 0 { // only a key can be paused
		return false
	}
	waitsLonger := d.allowedAt > 0 && d.refilled(d.allowedAt-millisecond) >= d.units
	return waitsLonger || d.refilled(now) > d.decision.Remaining
}

// refilled returns the units of a token or leaky bucket that is full at d.fullAt.
func (d *denial) refilled(now int64) int64 {
	return limit.Remaining(d.ref.Spec, &limit.Bucket{A: d.fullAt}, now)
}

func (d *denial) matches(b *remoteBucket) bool {
	return d.policyVersion == b.policyVersion && d.slotVersion == b.slotVersion && d.ref.Slot == b.ref.Slot &&
		d.ref.Spec == b.ref.Spec && d.ref.Strict == b.ref.Strict && bytes.Equal(d.ref.Key, b.ref.Key) &&
		bytes.Equal(d.ref.Contender, b.ref.Contender)
}

// covers reports whether d can answer a request for the given number of units. If that is more than
// the denied request needed, the wait is known only if the bucket refills steadily or can never
// hold that many units.
func (d *denial) covers(units int64) bool {
	return units == d.units || units > d.units && (units > d.decision.Limit || d.steady)
}

// decide returns the decision that the bucket's owner would send for req now: the cached denial,
// adjusted for the elapsed time and req's cost. Unless d covers that cost, the wait is the cached one.
func (d *denial) decide(req limit.Request, now int64) limit.Decision {
	out := d.decision
	switch units := unitsNeeded(req); {
	case units > out.Limit:
		out.WaitMS = -1
	case !d.covers(units):
		out.WaitMS = max(ceilMS(d.allowedAt-now), 1)
	case d.allowedAt > 0:
		out.WaitMS = max(ceilMS(d.allowedAt+timeToEarn(d.ref.Spec, units-d.units)-now), 1)
	}
	out.ResetMS = max(ceilMS(d.fullAt-now), out.WaitMS, 0)
	// Update the remaining units only if several were requested. While a single unit is denied, the
	// bucket is empty.
	if d.units > 1 {
		out.Remaining = d.remaining(now)
	}
	return out
}

// remaining returns the units in the bucket now. For a window algorithm it is a lower bound,
// because the owner's reply does not say when each used unit becomes available again.
func (d *denial) remaining(now int64) int64 {
	switch {
	case d.ref.Contender != nil: // the client may not take all of them
		return d.decision.Remaining
	case now >= d.fullAt:
		return d.decision.Limit
	case d.steady:
		return d.refilled(now)
	}
	return d.decision.Remaining
}

// timeToEarn returns the time in which a bucket earns units, rounded up. It cannot
// overflow, because a whole bucket refills in less than 2^63 nanoseconds.
func timeToEarn(spec limit.Spec, units int64) int64 {
	if units == 0 {
		return 0
	}
	hi, lo := bits.Mul64(uint64(units), uint64(spec.Window))
	quotient, remainder := bits.Div64(hi, lo, uint64(spec.Limit))
	return int64(quotient + min(remainder, 1))
}

func ceilMS(nanos int64) int64 { return (nanos + millisecond - 1) / millisecond }

// denialReportDelay is how long a node counts the requests that its cache denies for a key, before
// it sends the count to the key's owner.
const denialReportDelay = second

// reportDenial reports to the owner of an Allow key that the cache denied a request. A lost
// report only lowers a number in the owner's RL.TOP.
func (e *Engine) reportDenial(d *denial) {
	if d.traffic.unreported.Add(1) != 1 {
		return
	}
	e.cfg.After(denialReportDelay, func() {
		report := &owner.NoteDenied{Bucket: owner.Bucket{Ref: d.ref}, Count: d.traffic.unreported.Swap(0)}
		new(ownerRequests).sendAlone(new(ownerRequest).carry(e, report, continueWith(func() {})))
	})
}
