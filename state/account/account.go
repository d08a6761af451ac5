// Package account has the rules by which a bucket's units are merged, added, restored, reset and brought back after an
// undo. Like those of package limit, its functions depend only on their arguments: they use no clock, lock or storage.
//
// Package state loads an Account, calls one method, and stores the counts that this has replaced. The example follows one
// count through a failover, with numbers. DESIGN.md has the invariants.
//
// This package is not part of the API, and may change in any release.
package account

import (
	"bytes"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Facts is what a node knows of an account besides its counts. All times are Unix nanoseconds.
type Facts struct {
	Now     int64
	Gaps    Gaps
	LossAt  int64 // the slot's last possible loss of data, or 0
	Replica bool  // another node owns the slot

	MemoryFull bool
	Customer   bool // the client has a record or a plan; it matters only if memory is full

	History History // nil if the bucket cannot have detours
	Plans   Plans   // of the node's policies; only a quota needs them

	// Followed ends with the plans that all buckets have followed. Earlier ones precede them while a slot has gaps.
	Followed []Followed
	Noted    []Followed // the plans since then, which may have held at the end of a window
}

// History answers the questions about recent changes of policies that depend on a count. Package policy describes them.
type History interface {
	Detours(key []byte, chargedLimit, now int64) []policy.Detour
	SinceBefore(d policy.Detour, now int64) int64
	Undid(key []byte, isQuota bool, follows func(limit.Spec) bool, now int64) bool
}

// Account is all that is counted for one bucket. A missing count is nil.
type Account struct {
	Facts

	// Buckets begins with the account's own. The others are those that its quota has recently left or moved to.
	Buckets []*Bucket
	Kept    []*Kept
	Flush   *Count // the mark of a flush of all RL.ALLOW keys
}

// Bucket is the tally that decides requests.
type Bucket struct {
	Tally
	Penalty *Count
	Mark    *Count // of a reset; see reset.go
	Strict  bool   // its policy has ONLOSS empty

	detours []policy.Detour
}

// New returns the account of the bucket with a key, with a place for each count that it can have. The caller then
// fills in the counts, each Tally.Schedule and each Bucket.Strict.
func New(f Facts, key []byte, role Role) *Account {
	a := &Account{Facts: f, Buckets: []*Bucket{{Tally: Tally{Key: key, role: role}}}}
	for i := 0; f.History != nil && i < len(a.Buckets); i++ { // the list grows meanwhile
		b := a.Buckets[i]
		b.detours = f.History.Detours(b.Key, 0, f.Now)
		for j := range b.detours {
			d := &b.detours[j]
			a.bucket(d.From)
			a.bucket(d.To)
			a.kept(d)
		}
	}
	return a
}

// Own returns the bucket for which the account was made.
func (a *Account) Own() *Bucket { return a.Buckets[0] }

func (a *Account) bucket(key []byte) *Bucket {
	for _, b := range a.Buckets {
		if bytes.Equal(b.Key, key) {
			return b
		}
	}
	b := &Bucket{Tally: Tally{Key: key, role: OfPolicy}}
	a.Buckets = append(a.Buckets, b)
	return b
}

// KeptID identifies the kept count of a detour.
type KeptID struct {
	Edit     uint64 // policy.Detour.Edit
	FromName []byte // the name of the bucket policy.Detour.From
	To       []byte // policy.Detour.To
}

// KeptIDOf returns the ID of the count that is kept during d.
func KeptIDOf(d *policy.Detour) KeptID {
	return KeptID{Edit: d.Edit, FromName: new(wire.NewReader(d.From)).Bytes(), To: d.To}
}

// KeptAt returns the place of a kept count. It adds one if the policies have no such detour.
func (a *Account) KeptAt(id KeptID) *Kept {
	for _, k := range a.Kept {
		if k.ID.Edit == id.Edit && bytes.Equal(k.ID.FromName, id.FromName) && bytes.Equal(k.ID.To, id.To) {
			return k
		}
	}
	k := &Kept{ID: id, Tally: Tally{role: OfDetour}}
	if bytes.Equal(id.FromName, new(wire.NewReader(id.To)).Bytes()) {
		k.Key = id.To
	}
	a.Kept = append(a.Kept, k)
	return k
}

func (a *Account) kept(d *policy.Detour) *Kept { return a.KeptAt(KeptIDOf(d)) }

// detoursFor returns the detours of b for units with the given limit, which tells the policies of a shared bucket apart.
func (a *Account) detoursFor(b *Bucket, spec limit.Spec) []policy.Detour {
	if b.detours == nil {
		return nil
	}
	return a.History.Detours(b.Key, spec.Limit, a.Now)
}

// hasRoomFor reports whether c may take more memory. That is worth an eviction only for a customer's quota.
func (f *Facts) hasRoomFor(c *Count) bool {
	worthEviction := f.Customer && c.isQuota()
	return !f.MemoryFull || worthEviction
}
