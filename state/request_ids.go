package state

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/limit"
)

const (
	// Request IDs give way to buckets only while they take more than one in this many bytes of the limit. Otherwise
	// a flood of keys would leave no memory for them, and every settlement would be charged beside its estimate.
	idsOneIn = 16
	// rankedIDsLast is how many times longer the IDs of a ranked quota stay than those of strangers.
	rankedIDsLast = 60
	// The IDs of ranked quotas up to recentAge may take one in recentIDsOneIn bytes in addition, at the cost of strangers'
	// counts. Otherwise a flood of visitors would get the retries of customers billed twice.
	recentAge      = int64(10 * time.Minute)
	recentIDsOneIn = 4
	maxShedRounds  = 24 // enough to reach the age 0
)

// requestIDs bounds the number and the memory of request IDs. While memory is full, the oldest give way: shed goes
// round the slots, and each round leaves only the IDs of a quarter of the time that the last one has left.
type requestIDs struct {
	store  *Store
	specs  *specTable
	memory *memory
	max    int64        // Config.MaxIDs
	_      [64]byte     // as in Store
	bytes  atomic.Int64 // the sum of idBytes

	mu          sync.Mutex
	next        int   // the next slot of the round
	cutoff      int64 // the round deletes the ended IDs of strangers up to this time
	ranked      int64 // the bytes of IDs that the last whole round has left to ranked quotas
	rankedSoFar int64 // the same for this round
	overShare   bool  // the last whole round has left ranked quotas only recent IDs, and these exceed their share
}

func (ri *requestIDs) count(bytes int64) {
	if bytes != 0 {
		ri.bytes.Add(bytes)
	}
}

// idBytes returns the memory of those request IDs of b that may give way.
func idBytes(spec *limit.Spec, b *limit.Bucket) int64 {
	if b.Reservations == nil || spec.Algorithm == limit.Concurrency {
		return 0
	}
	return extraBytes + rareBytes + b.Reservations.Bytes()
}

func (ri *requestIDs) bytesOf(sl *slot, e *entry) int64 {
	return idBytes(ri.specs.at(e.bits), &limit.Bucket{Reservations: sl.extra(e).reservations()})
}

// shed deletes the oldest request IDs if they take too much memory, and reports whether that has freed any. With
// spareRecent, it leaves ranked quotas their recent IDs, unless these exceed their share.
func (ri *requestIDs) shed(now int64, spareRecent bool) bool {
	ceiling := ri.memory.ceiling.Load()
	excess := ri.bytes.Load() - ceiling/idsOneIn
	if excess <= 0 {
		return false
	}
	ri.mu.Lock()
	defer ri.mu.Unlock()
	for range maxShedRounds * Slots {
		age := min(max(now-ri.cutoff, 0), limit.QuotaTTL/rankedIDsLast)
		if ri.next == 0 {
			age /= 4
		}
		rankedAge := age * rankedIDsLast
		if spareRecent && rankedAge < recentAge && !ri.overShare {
			if excess <= min(ri.ranked, ceiling/recentIDsOneIn) {
				return false // strangers are within their share too
			}
			rankedAge = recentAge
		}
		ri.cutoff = now - age
		if ri.shedNext(now, age, rankedAge) > 0 {
			return true
		}
	}
	return false
}

// shedNext is shedSlot for the next slot of the round.
func (ri *requestIDs) shedNext(now, age, rankedAge int64) (freed int64) {
	if sl := &ri.store.slots[ri.next]; ri.store.usedSlots.has(sl.number) {
		freed = ri.shedSlot(sl, now, age, rankedAge)
	}
	if ri.next = (ri.next + 1) % Slots; ri.next == 0 {
		ri.ranked, ri.rankedSoFar = ri.rankedSoFar, 0
		ri.overShare = rankedAge <= recentAge && ri.ranked > ri.memory.ceiling.Load()/recentIDsOneIn
	}
	return freed
}

// shedSlot is limit.Reservations.Shed for all buckets of a slot.
func (ri *requestIDs) shedSlot(sl *slot, now, age, rankedAge int64) (freed int64) {
	sl.walkAll(func() {}, func(_ uint64, e *entry) {
		ids := sl.extra(e).reservations()
		if ids == nil {
			return
		}
		if spec := ri.specs.at(e.bits); ri.store.Evictor.rankOf(e.kind(), e.key(), spec) != strangerRank {
			freed += ri.change(sl, e, func(*limit.Spec) (keep bool) { return ids.Shed(now, rankedAge) })
			ri.rankedSoFar += ri.bytesOf(sl, e)
		} else if spec.Algorithm != limit.Concurrency {
			freed += ri.change(sl, e, func(*limit.Spec) (keep bool) { return ids.Shed(now, age) })
		}
	})
	return freed
}

// reserve reserves the memory that storing q's request ID can add to e. ok is true only in the
// usual case: e has q's spec and no sibling, is no sliding log, and has an ID table within its limits; the slot has
// no charges recorded for GiveBack, and needs no receipt; and the bytes are available without eviction.
func (ri *requestIDs) reserve(e *entry, q *decideArgs) (bytes int64, ok bool) {
	if e == nil || e.bits&siblingFlag != 0 || *ri.specs.at(e.bits) != q.spec {
		return 0, false
	}
	needsReceipt := q.req.Once && ri.store.Gaps.of(q.slot) != nil
	if needsReceipt || q.slot.takes != nil || q.spec.Algorithm == limit.SlidingLog {
		return 0, false
	}
	ids := q.slot.extra(e).reservations()
	if ids == nil || ids.Len() >= ri.max {
		return 0, false
	}
	bytes = ids.MaxGrowth(q.req)
	return bytes, bytes == 0 || ri.refuseNew(ids, q.req) == nil && ri.memory.reserve(bytes)
}

// admit makes room for the request's ID in p's bucket, and adds its bytes to p.need, which the caller reserves. The
// oldest IDs give way. Those of a concurrency limit are its count, so it returns an error instead.
func (ri *requestIDs) admit(p *part) error {
	var b limit.Bucket
	if p.entry != nil {
		p.slot.load(p.entry, &b)
	}
	ids := b.Reservations
	if ids != nil && p.idState == limit.IDUnknown && ri.refuseNew(ids, p.req) != nil {
		var err error
		ri.change(p.slot, p.entry, func(stored *limit.Spec) (keep bool) {
			ids.Trim(*stored, p.now)
			if err = ri.refuseNew(ids, p.req); err != nil && stored.Algorithm != limit.Concurrency {
				ids.MakeRoom(p.req)
				err = nil
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	p.need += ids.MaxGrowth(p.req)
	if ids == nil {
		p.need += extraBytes + rareBytes
	}
	// Reserve memory for the log's growth too, because requests with an ID can grow a sliding log
	// beyond its limit.
	if p.spec.Algorithm == limit.SlidingLog {
		p.need += max(b.Log.BytesAfter(p.spec, p.now)-b.Log.Bytes(), 0)
	}
	return nil
}

// refuseNew returns an error if a new ID would exceed one of a bucket's two limits: Config.MaxIDs
// requests in flight, or a third of the store's memory. So a flood of IDs on one key leaves memory
// for other keys, and for the replies that are stored when that key's requests end.
func (ri *requestIDs) refuseNew(ids *limit.Reservations, req limit.Request) error {
	if !req.Ends() && ids.Len() >= ri.max {
		return limit.ErrTooManyIDs
	}
	if growth := ids.MaxGrowth(req); growth > 0 && ids.Bytes()+growth > ri.memory.ceiling.Load()/3 {
		return ErrNoRoom
	}
	return nil
}

// trim frees the memory of e's expired request IDs. e must have Reservations. The empty table
// stays for up to idle nanoseconds, because the bucket will probably need it again.
func (ri *requestIDs) trim(sl *slot, e *entry, now, idle int64) {
	ids := sl.extra(e).reservations()
	ri.change(sl, e, func(spec *limit.Spec) (keep bool) {
		ids.Trim(*spec, now)
		mayBeReused := e.idle(now) <= idle && !ids.Expired(*spec, now-idle)
		return mayBeReused || !ids.Expired(*spec, now)
	})
}

// change calls remove, which deletes some of e's request IDs, and returns the bytes that this has freed. Unless remove
// returns true, their table goes too.
func (ri *requestIDs) change(sl *slot, e *entry, remove func(*limit.Spec) (keep bool)) (freed int64) {
	b, spec := sl.bucket(e), ri.specs.at(e.bits)
	all, ids := stateBytes(&b), idBytes(spec, &b)
	if !remove(spec) {
		b.Reservations = nil
		sl.put(e, &b)
	}
	freed = all - stateBytes(&b)
	ri.memory.adjust(-freed)
	ri.count(idBytes(spec, &b) - ids)
	return freed
}

// copyIDs returns a copy of the request IDs in r, which is valid until the batch is reset. w is the reader
// of the changes (journal or replica), and the copy may omit the ended requests that w has already
// read. If w is 0, the copy is complete.
func (b *batch) copyIDs(r *rare, spec limit.Spec, now int64, w Collector) (ids *limit.Reservations) {
	if b.usedIDs == len(b.ids) {
		b.ids = append(b.ids, new(limit.Reservations))
	}
	buf := b.ids[b.usedIDs]
	if w == 0 {
		ids, _ = r.ids.CopyTo(buf, spec, now, 0)
	} else {
		var next uint64
		ids, next = r.ids.CopyTo(buf, spec, now, uint64(r.copied[w.index()]))
		r.copied[w.index()] = uint32(next)
	}
	if buf.Bytes() > maxReusedIDs {
		b.ids[b.usedIDs] = new(limit.Reservations)
	}
	b.usedIDs++
	return ids
}

// maxReusedIDs is the size, in bytes, of the largest copy of request IDs that a batch keeps for reuse.
const maxReusedIDs = 16 << 10
