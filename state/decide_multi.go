package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// The sizes, in buckets, of the stack buffers that keep DecideAll from allocating.
const (
	largeStackParts = 16 // one for each scope; only a loose path can match more, which allocates
	smallStackParts = 4  // the common case; zeroing the large buffer costs as much as two decisions
)

var (
	errSameBucket = errors.New("state: the request names the same bucket twice")
	errAtMost     = errors.New("state: ATMOST requires a single bucket")
)

// part is the working state for one bucket of a multiDecide.
type part struct {
	decideArgs
	slotNumber uint16
	entry      *entry        // nil if the bucket is new
	id         uint32        // ID of the requested spec; valid if acquired is set
	need       int64         // bytes to reserve for a new bucket or a request ID
	charges    bool          // the bucket changes if the request is allowed
	idState    limit.IDState // whether the request ID was unknown, in flight or ended before this call
	acquired   bool          // a spec reference was acquired, because the bucket or its spec is new
	added      bool          // acquiring the spec added it to the spec table

	penalty      int64  // Ask.Penalty
	trial        bool   // Ask.Trial
	endedPenalty *entry // the bucket's penalty if it has ended; a charge deletes it
	penaltyHash  uint64 // the hash of endedPenalty

	detours []policy.Detour
}

// multiDecide is one all-or-nothing decision over several buckets.
type multiDecide struct {
	parts  []part // one per bucket, in the caller's order
	order  []int  // indexes into parts, sorted by slot: the locking order
	holder *Held
	id     TakeID // if non-zero, charges are recorded under this ID for GiveBack

	penaltyBytes int64 // size of the penalties that a denial has started
}

func (s *Store) decideMulti(holder *Held, id TakeID, asks []Ask, req limit.Request, now int64, out []limit.Decision) (bool, error) {
	if req.AtMost && len(asks) > 1 {
		return false, errAtMost
	}
	t := multiDecide{holder: holder, id: id}
	if len(asks) <= smallStackParts {
		var parts [smallStackParts]part
		var order [smallStackParts]int
		t.parts, t.order = parts[:0], order[:0]
	} else {
		var parts [largeStackParts]part
		var order [largeStackParts]int
		t.parts, t.order = parts[:0], order[:0]
	}
	for i := range asks {
		if asks[i].Slot >= Slots {
			return false, fmt.Errorf("state: slot %d does not exist", asks[i].Slot)
		}
		t.parts = append(t.parts, part{})
		p := &t.parts[i]
		s.setPolicyArgs(&p.decideArgs, &asks[i], holder, &req, now)
		p.slotNumber, p.penalty, p.trial = asks[i].Slot, asks[i].Penalty, asks[i].Trial
		for _, j := range t.order {
			if p := &t.parts[j]; p.slotNumber == asks[i].Slot && string(p.key) == string(asks[i].Key) {
				return false, errSameBucket
			}
		}
		t.order = append(t.order, i)
	}
	slices.SortFunc(t.order, func(i, j int) int { return int(t.parts[i].slotNumber) - int(t.parts[j].slotNumber) })
	return s.decideParts(&t, out)
}

// decideParts charges all buckets of t or none, and reports whether the request is allowed. It first
// calculates the decisions without charging. If all buckets allow the request, it reserves memory,
// evicting other buckets if necessary, and then charges them.
func (s *Store) decideParts(t *multiDecide, out []limit.Decision) (bool, error) {
	first := &t.parts[0]
	now, protected := first.now, requester{slot: first.slot, hash: first.hash}
	reserved := int64(0) // bytes of memory reserved so far for new buckets and request IDs
	for {
		t.lock()
		need, allowed, err := s.peekAll(t, s.followDetours(t), out)
		if err != nil || !allowed || first.req.Peek {
			t.unlock()
			s.grow(t.penaltyBytes-reserved, now, protected)
			return allowed, err
		}
		if need > reserved && s.memory.reserve(need-reserved) {
			reserved = need
		}
		if need <= reserved {
			grown, err := s.chargeAll(t, out)
			t.unlock()
			s.grow(grown-reserved, now, protected)
			return err == nil, err
		}
		t.unlock()
		for i := range t.parts {
			if t.parts[i].entry == nil {
				protected.cost = max(protected.cost, costAfter(&out[i]))
			}
		}
		// Eviction runs without the slots' locks, so the next iteration looks the keys up again.
		if need > s.memory.ceiling.Load() || !s.reserveOrEvict(need-reserved, now, protected) {
			s.memory.adjust(-reserved)
			return t.outOfMemory(out)
		}
		reserved = need
	}
}

// lock locks the buckets' slots in ascending order. If a transaction has reserved one of them, lock
// waits with no slot locked, because the transaction may need the others.
func (t *multiDecide) lock() {
	for {
		blocked := t.tryLock()
		if blocked == nil {
			return
		}
		<-blocked
	}
}

// tryLock locks all slots and returns nil. If another transaction has reserved one, tryLock leaves
// them unlocked and returns a channel that is closed when the reservation ends.
func (t *multiDecide) tryLock() (blocked <-chan struct{}) {
	for n, i := range t.order {
		sl := t.parts[i].slot
		if n > 0 && t.parts[t.order[n-1]].slot == sl {
			continue
		}
		sl.mu.Lock()
		if sl.holder != nil && sl.holder != t.holder {
			blocked = sl.holder.released
			t.unlockFirst(n + 1)
			return blocked
		}
	}
	return nil
}

func (t *multiDecide) unlock() { t.unlockFirst(len(t.order)) }

func (t *multiDecide) unlockFirst(n int) {
	for k, i := range t.order[:n] {
		if k == 0 || t.parts[t.order[k-1]].slot != t.parts[i].slot {
			t.parts[i].slot.mu.Unlock()
		}
	}
}

// peekAll looks up the buckets and writes their decisions to out without charging them. need is the
// number of bytes to reserve for the charge.
func (s *Store) peekAll(
	t *multiDecide, view *policy.View, out []limit.Decision,
) (need int64, allowed bool, err error) {
	allowed = true
	for i := range t.parts {
		p := &t.parts[i]
		p.entry = p.slot.find(&p.address)
		if p.detours != nil || p.entry != nil && *s.specs.at(p.entry.bits) != p.spec {
			s.useOwnWindows(p, view)
		}
		stored, b, since := p.spec, limit.Bucket{}, p.now
		if p.entry != nil {
			stored, b = *s.specs.at(p.entry.bits), p.slot.bucket(p.entry)
			since = s.since(p.entry, &stored, &p.spec, p.now)
		} else {
			b = p.initialBucket()
		}
		p.need, p.charges = 0, p.req.Charges()
		if p.req.ID != 0 {
			p.idState = limit.StateOf(stored, p.spec, &b, p.now, p.req.ID)
			p.charges = p.charges && p.idState != limit.IDEnded
		}
		// A call that ends its request is never denied. Skip its peek, which would copy the bucket.
		if p.charges && p.req.End {
			out[i] = limit.Decision{Allowed: 1}
		} else {
			peek := p.req
			peek.Peek = true
			out[i], _ = limit.DecideSince(stored, p.spec, &b, since, p.now, peek)
		}
		if p.penalty != 0 {
			s.applyPenalty(t, p, &out[i])
		}
		if allowed = allowed && out[i].Allowed > 0; !allowed || !p.charges {
			continue
		}
		if p.entry == nil {
			// A new sliding log's size is known only after the charge; grow accounts for it then.
			p.need = newBytes(len(p.key), &b) + specBytes
		} else if b.Log != nil && p.spec.Algorithm == limit.SlidingLog && s.outgrowsMemory(p.entry, b.Log, &p.decideArgs) {
			err = ErrNoRoom
		}
		if p.req.ID != 0 && err == nil {
			err = s.admitID(p, &b)
		}
		need += p.need
	}
	if !allowed {
		err = nil // a denied request stores nothing, so memory and ID limits do not apply
	}
	return need, allowed, err
}

// chargeAll charges all buckets after peekAll has allowed the request. Their slots must be locked.
// grown is the total change in bytes, which the caller must add to the memory account.
func (s *Store) chargeAll(t *multiDecide, out []limit.Decision) (grown int64, err error) {
	for i := range t.parts {
		p := &t.parts[i]
		p.acquired = p.charges && (p.entry == nil || *s.specs.at(p.entry.bits) != p.spec)
		if !p.acquired {
			continue
		}
		var ok bool
		if p.id, p.added, ok = s.specs.acquire(p.spec); !ok {
			return s.releaseSpecs(t.parts[:i]), ErrNoRoom
		}
		if p.added {
			grown += specBytes
		}
	}
	for i := range t.parts {
		p := &t.parts[i]
		if !p.charges {
			continue
		}
		if p.detours != nil {
			s.keepCharge(p, &out[i])
		}
		if p.endedPenalty != nil {
			s.deleteAndRecord(p.slot, p.penaltyHash, p.endedPenalty, s.collect, mustRecord)
		}
		if p.entry == nil {
			b := p.initialBucket()
			out[i], _ = limit.Decide(p.spec, p.spec, &b, p.now, p.req)
			s.keepBase(p.slot, s.insertEntry(&p.decideArgs, p.id, &b, s.collect), nil, p.now)
			grown += newBytes(len(p.key), &b)
			t.recordTake(p, &b)
			continue
		}
		b := p.slot.bucket(p.entry)
		s.keepBase(p.slot, p.entry, &b, p.now)
		before := stateBytes(&b)
		stored := s.specs.at(p.entry.bits)
		if p.mayHaveEnded(p.entry, stored) {
			s.putClosed(p.slot, s.endedUnder(p.slot, p.entry, &p.spec, p.now), p.now)
		}
		out[i], _ = limit.DecideSince(*stored, p.spec, &b, s.since(p.entry, stored, &p.spec, p.now), p.now, p.req)
		p.slot.putCharged(p.entry, &b, p.now, fullInAtLeast(&out[i]))
		grown += stateBytes(&b) - before
		if p.acquired {
			if s.specs.release(p.entry.bits) {
				grown -= specBytes
			}
			p.entry.bits = p.id
			s.specChanged(p.slot, p.entry)
		}
		p.entry.bits = p.entry.bits&^flags | p.flags()
		s.markDirty(p.slot, p.entry, s.collect)
		t.recordTake(p, &b)
	}
	return grown, nil
}

// releaseSpecs releases the spec references of a failed chargeAll. It returns the bytes of the
// newly added specs that stay in the table because another goroutine now uses them.
func (s *Store) releaseSpecs(parts []part) (grown int64) {
	for i := range parts {
		if p := &parts[i]; p.acquired && !s.specs.release(p.id) && p.added {
			grown += specBytes
		}
	}
	return grown
}

// outOfMemory returns the result if new buckets or request IDs do not fit in memory, normally
// ErrNoRoom. If a bucket that needs memory is strict (it must never allow uncounted requests), the
// result is a denial instead, except for a call that ends its request.
func (t *multiDecide) outOfMemory(out []limit.Decision) (bool, error) {
	err := ErrNoRoom
	for i := range t.parts {
		if p := &t.parts[i]; p.strict && p.need > 0 {
			out[i], err = outOfMemory(&p.decideArgs)
		}
	}
	return false, err
}
