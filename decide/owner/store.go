package owner

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Store is this node's buckets, as one caller's operations see them. It is not safe for concurrent use.
type Store struct {
	*Node

	Buckets Access
	// UseSlot reports whether this node serves a slot, and records that the caller's reply depends on that.
	UseSlot    func(slot uint16) bool
	Background *yield.Slice // nil if a decision may wait for the caller

	// These save allocations.
	asked   [1]policy.Ask
	decided [1]limit.Decision
}

// Access is a *state.Store, or the *state.Held of a transaction. It has the methods that wait for a transaction's
// locks, or that use them if the caller is that transaction.
type Access interface {
	Decide(key []byte, spec limit.Spec, req limit.Request, now int64) (limit.Decision, error)
	Pause(key []byte, spec limit.Spec, length, now int64) (limit.Decision, error)
	Refund(key []byte, n, now int64) (refunded, remaining int64, found bool, err error)
	RefundLimit(key []byte, spec limit.Spec, n, now int64) (refunded, remaining int64, found bool, err error)
	Reset(key []byte, now int64) bool
	Inspect(key []byte, now int64) (state.Info, bool)
	InspectAll(key []byte, now int64) []state.Info
	FullIn(key []byte, now int64) (int64, bool)

	DecideAll(buckets []policy.Ask, req limit.Request, now int64, out []limit.Decision) (allowed bool, err error)
	RefundPolicy(slot uint16, key []byte, n, now int64) (refunded, remaining int64, found bool, err error)
	ResetPolicy(bucket policy.Ask, now int64) bool
	InspectPolicy(slot uint16, key []byte, now int64) (state.Info, bool)
}

// Node is the part of a Store that all callers share.
type Node struct {
	ID  uint64       // random and nonzero, and new at each start
	All *state.Store // for the methods that Access lacks

	View      func() *policy.View
	LacksCopy func(slot uint16) bool
	Loaded    func() error
	Forget    func(*policy.Ask, Effect) // deletes what this node's fallback knows of a bucket
}

// CheckQuotaReset refuses the reset of a quota in a slot without a copy, where nobody could tell what it erases.
// It also refuses it after a second takeover. A bucket has one mark, so a copy from before the first takeover
// could bring back the units that an earlier reset has erased from the previous window.
func (n *Node) CheckQuotaReset(slot uint16) error {
	switch {
	case n.LacksCopy(slot):
		return NoCopy(slot, "reset")
	case n.All.Gaps.Count(slot) > 1:
		return awaiting(slot, "awaits the counts from before two takeovers", "reset")
	}
	return nil
}

func (s *Store) peek(bucket *policy.Ask, req limit.Request, now int64) (limit.Decision, error) {
	s.asked[0] = *bucket
	_, err := s.Buckets.DecideAll(s.asked[:], req, now, s.decided[:])
	return s.decided[0], err
}

// resolve completes a bucket that another node has named, and reports whether this node can have it. As in a
// decision, the newer policy counts.
func (s *Store) resolve(b *Bucket, now int64) bool {
	if b.Rule == nil {
		return len(b.Ref.Key) > 0 && state.Slot(b.Ref.Key) == b.Ref.Slot
	}
	if len(b.Ref.Key) == 0 {
		b.Ref.Key = FindTag(s.All, b.Ref.Slot, string(b.Name), now)
	} else if rule := s.View().Newer(b.Ref.Key, b.Rule.Version); rule != nil {
		UseRule(&b.Ref, rule)
	}
	return true
}

// Tag names the bucket of a domain's rule by its slot and the start of its key's SHA-256, as in #1234-9f86d081884c7d65.
func Tag(slot uint16, key []byte) string {
	sum := sha256.Sum256(policy.Labeled(key, slot))
	return fmt.Sprintf("#%d-%x", slot, sum[:8])
}

// FindTag returns the key of this node's bucket with the given tag, or nil. The caller must have no slot locked.
func FindTag(store *state.Store, slot uint16, tag string, now int64) (found []byte) {
	visit := func(key []byte, _ limit.Spec) {
		if Tag(slot, key) == tag {
			found = bytes.Clone(key)
		}
	}
	for pos, more := uint64(0), true; more && found == nil; {
		pos, more, _ = store.ScanPolicies(slot, pos, []byte{0}, now, visit)
	}
	return found
}

// UseRule gives bucket the limit, the name, the penalty and the strictness of rule.
func UseRule(bucket *policy.Ask, rule *policy.Rule) {
	bucket.Spec = rule.Spec
	bucket.Policy = rule.Ref()
	bucket.Strict = rule.Strict()
	bucket.Penalty = rule.Penalty
}
