package state

import (
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// Gaps stores the takeovers from before which copies of a slot may still return, and the bases and receipts that
// keep such a copy from counting a unit twice; see state/account/DESIGN.md.
type Gaps struct {
	store    *Store
	inSlots  atomic.Int32 // the number of slots whose field gaps is set
	receipts atomic.Int64 // in all slots
}

const (
	baseBytes     = 96 // an account.Base without its log
	baseListBytes = 64 // a bucket's part of slotGaps.bases
)

// slotGaps exists while a slot has gaps, or bases or marks of former ones. The slot's lock guards it.
type slotGaps struct {
	account.Gaps
	bases    map[*entry][]account.Base
	receipts map[receiptKey]Receipt
}

// of returns sl.gaps. In a healthy cluster, it does not load that part of the slot into the CPU cache.
func (gs *Gaps) of(sl *slot) *slotGaps {
	if gs.inSlots.Load() == 0 {
		return nil
	}
	return sl.gaps
}

func (gs *Gaps) ensure(sl *slot) *slotGaps {
	if sl.gaps == nil {
		sl.gaps = &slotGaps{bases: map[*entry][]account.Base{}, receipts: map[receiptKey]Receipt{}}
		gs.inSlots.Add(1)
	}
	return sl.gaps
}

// Set sets the slot versions, ascending, of the takeovers from before which Accounts.Merge may still
// get copies of the slot. Call it before the slot is served. Without any, the slot drops its bases and marks.
func (gs *Gaps) Set(slot uint16, versions []uint64, now int64) {
	sl := &gs.store.slots[slot%Slots]
	if len(versions) == 0 {
		if gs.inSlots.Load() > 0 && gs.drop(sl) {
			gs.store.deleteIf(sl, new(yield.Slice), func(e *entry) bool { return kinds[e.kind()].sweep == withGaps })
		}
		return
	}
	sl.mu.Lock()
	defer sl.mu.Unlock()
	g := gs.ensure(sl)
	if versions[len(versions)-1] > g.Latest() {
		g.Since = now
	}
	g.Versions = versions
}

// Count returns the number of the slot's gaps.
func (gs *Gaps) Count(slot uint16) int {
	sl := &gs.store.slots[slot%Slots]
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if g := gs.of(sl); g != nil {
		return len(g.Versions)
	}
	return 0
}

func (gs *Gaps) drop(sl *slot) (had bool) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.gaps == nil {
		return false
	}
	for _, bases := range sl.gaps.bases {
		gs.store.memory.adjust(-bytesOfBases(bases))
	}
	gs.receipts.Add(-int64(len(sl.gaps.receipts)))
	sl.gaps = nil
	gs.inSlots.Add(-1)
	return true
}

func (gs *Gaps) basesOf(sl *slot, e *entry) []account.Base {
	if g := gs.of(sl); g != nil {
		return g.bases[e]
	}
	return nil
}

// setBases replaces the bases of e, and accounts for their memory.
func (gs *Gaps) setBases(sl *slot, e *entry, bases []account.Base) {
	if len(bases) == 0 && gs.of(sl) == nil {
		return
	}
	g := gs.ensure(sl)
	gs.store.memory.adjust(bytesOfBases(bases) - bytesOfBases(g.bases[e]))
	if len(bases) == 0 {
		delete(g.bases, e)
	} else {
		g.bases[e] = bases
	}
}

func bytesOfBases(bases []account.Base) int64 {
	if len(bases) == 0 {
		return 0
	}
	n := int64(baseListBytes)
	for _, b := range bases {
		n += baseBytes + b.Bucket.Log.Bytes()
	}
	return n
}

// keepBase gives e the bases that it lacks. b is its bucket before a change.
func (gs *Gaps) keepBase(sl *slot, e *entry, b *limit.Bucket, now int64) {
	outline := account.Count{Spec: *gs.store.specs.at(e.bits), Strict: e.strict(), Bases: gs.basesOf(sl, e)}
	if !outline.LacksBases(sl.gaps.Gaps, now) {
		return
	}
	f, c := gs.store.Accounts.facts(sl, e.kind(), e.key(), now), gs.store.Accounts.countOf(sl, e, now)
	if c.Bucket = *b; f.AddBases(&c) {
		gs.setBases(sl, e, c.Bases)
	}
}

// A failed owner may have charged a request with ONCE that its replica has missed. The new owner then charges the
// retry, and would add the units again when the old owner returns. So while a slot has gaps, its owner keeps a receipt
// for each such request that it charges, and deducts it from a returning copy that has the ID. A receipt travels with
// its ID, because the slot may have yet another owner by then.

// The bounds on receipts. The first ones matter, because retries follow a takeover at once.
const (
	maxReceipts         = 100_000 // of a store, which is about 6 MB
	MaxReceiptsInRecord = 2048    // which is about 50 KB in a file
)

// Receipt says that a request with ONCE was charged while its slot had gaps.
type Receipt struct {
	ID    uint64
	Gap   uint64 // the slot version of the last takeover before the charge
	Units int64
}

// receiptKey names a request that the bucket with the hash has charged.
type receiptKey struct{ hash, id uint64 }

// keepReceipt sets the units of a request's receipt. The slot must be locked.
func (gs *Gaps) keepReceipt(at *address, id uint64, units int64) {
	if g := gs.of(at.slot); g != nil {
		gs.storeReceipt(at, Receipt{ID: id, Gap: g.Latest(), Units: units})
	}
}

func (gs *Gaps) storeReceipt(at *address, r Receipt) {
	g, key := gs.ensure(at.slot), receiptKey{at.hash, r.ID}
	if _, kept := g.receipts[key]; kept {
		g.receipts[key] = r
	} else if gs.receipts.Load() < maxReceipts {
		g.receipts[key] = r
		gs.receipts.Add(1)
	}
}

// receiptsOf returns the receipts of the ended requests among ids, which belong to e.
func (gs *Gaps) receiptsOf(sl *slot, e *entry, ids *limit.Reservations) (all []Receipt) {
	g := gs.of(sl)
	if g == nil || len(g.receipts) == 0 {
		return nil
	}
	hash := gs.store.locateEntry(sl, e).hash
	for _, ended := range ids.Ended() {
		if r, kept := g.receipts[receiptKey{hash, ended.ID}]; kept && len(all) < MaxReceiptsInRecord {
			all = append(all, r)
		}
	}
	return all
}

// withoutReceipts returns the count of r, a returning copy with a slot version, without the requests that a later owner
// has charged again. Those of an earlier window are not in that count, so they leave the account a instead.
func (gs *Gaps) withoutReceipts(a *account.Account, slot uint16, r *Record, version uint64) *account.Count {
	c, at := r.count(), gs.store.locateRecord(slot, r)
	for _, ended := range c.Bucket.Reservations.Ended() {
		again := at.slot.gaps.receipts[receiptKey{at.hash, ended.ID}]
		switch {
		case again.Gap <= version:
		case a.DeductEnded(c, ended.At, again.Units):
			gs.keepReceipt(&at, ended.ID, 0) // the copy may come again
		default:
			c.Deduct(again.Units, a.Now)
		}
	}
	return c
}
