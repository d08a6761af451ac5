package state

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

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
func (s *Store) keepReceipt(at *address, id uint64, units int64) {
	if g := s.gapsOf(at.slot); g != nil {
		s.storeReceipt(at, Receipt{ID: id, Gap: g.Latest(), Units: units})
	}
}

func (s *Store) storeReceipt(at *address, r Receipt) {
	g, key := s.ensureGaps(at.slot), receiptKey{at.hash, r.ID}
	if _, kept := g.receipts[key]; kept {
		g.receipts[key] = r
	} else if s.receipts.Load() < maxReceipts {
		g.receipts[key] = r
		s.receipts.Add(1)
	}
}

// receiptsOf returns the receipts of the ended requests among ids, which belong to e.
func (s *Store) receiptsOf(sl *slot, e *entry, ids *limit.Reservations) (all []Receipt) {
	g := s.gapsOf(sl)
	if g == nil || len(g.receipts) == 0 {
		return nil
	}
	hash := s.locateEntry(sl, e).hash
	for _, ended := range ids.Ended() {
		if r, kept := g.receipts[receiptKey{hash, ended.ID}]; kept && len(all) < MaxReceiptsInRecord {
			all = append(all, r)
		}
	}
	return all
}

// withoutReceipts returns the count of r, a returning copy with a slot version, without the requests that a later owner
// has charged again.
func (s *Store) withoutReceipts(slot uint16, r *Record, version uint64, now int64) *account.Count {
	c, at := r.count(), s.locateRecord(slot, r)
	for _, ended := range c.Bucket.Reservations.Ended() {
		if again := at.slot.gaps.receipts[receiptKey{at.hash, ended.ID}]; again.Gap > version {
			c.Deduct(again.Units, now)
		}
	}
	return c
}
