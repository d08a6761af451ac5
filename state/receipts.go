package state

import "github.com/rlserver/rlserver/internal/account"

// A failed owner may have charged a request with ONCE that its replica has missed. The new owner then charges the
// retry, and would add the units again when the old owner returns. So while a slot has gaps, its owner keeps a receipt
// for each such request that it charges, and deducts it from a returning copy that has the ID.

// maxReceipts bounds the receipts of a store to about 5 MB. The first ones matter, because retries follow a takeover at once.
const maxReceipts = 100_000

// receipt names a request that the bucket with the hash has charged.
type receipt struct{ hash, id uint64 }

// keepReceipt sets the units of a request's receipt. The slot must be locked.
func (s *Store) keepReceipt(at *address, id uint64, units int64) {
	g, key := s.gapsOf(at.slot), receipt{at.hash, id}
	if g == nil {
		return
	}
	if _, kept := g.receipts[key]; kept {
		g.receipts[key] = units
	} else if s.receipts.Load() < maxReceipts {
		g.receipts[key] = units
		s.receipts.Add(1)
	}
}

// withoutReceipts returns the count of r, a returning copy, without the requests that its slot has charged again.
func (s *Store) withoutReceipts(slot uint16, r *Record, now int64) *account.Count {
	c, at := r.count(), s.locateRecord(slot, r)
	for _, ended := range c.Bucket.Reservations.Ended() {
		if units := at.slot.gaps.receipts[receipt{at.hash, ended.ID}]; units > 0 {
			c.Deduct(units, now)
		}
	}
	return c
}
