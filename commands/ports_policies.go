package commands

import (
	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Policies is the replicated set of policies. It must be safe for concurrent use.
//
// Set and Delete do not block. They call done once within a bounded time, from any goroutine and
// possibly before they return. An implementation must limit the writes in flight, and fail further
// ones with policy.ErrNotWritten. An error describes an invalid policy, or is or wraps
// policy.ErrNotWritten, policy.ErrOutcomeUnknown or *policy.VersionError.
type Policies interface {
	// View returns the policies that this node currently knows.
	View() *policy.View
	// Set creates or replaces the policy p.Name. version is the Raft log index of the change; an
	// unchanged policy keeps its version. If ifVersion is not nil, the policy must have that
	// version, where 0 means that it must not exist.
	Set(p *policy.Policy, ifVersion *uint64, done func(version uint64, err error))
	// Delete removes a policy; existed is false if there was none. ifVersion is
	// as for Set.
	Delete(name string, ifVersion *uint64, done func(existed bool, err error))
}

// PolicyAsk identifies a policy's bucket by slot and key, and carries the limit to apply.
//
// Deprecated: Use [policy.Ask].
type PolicyAsk = policy.Ask

// PolicyKeyed holds the operations on the buckets of policies. The methods work like those of
// Keyed, but address a bucket by slot and key. Times are Unix nanoseconds.
type PolicyKeyed interface {
	owner.PolicyOps // DecideAll, RefundPolicy and ResetPolicy
	InspectPolicy(slot uint16, key []byte, now int64) (BucketInfo, bool)
}

// PolicyBuckets stores the buckets of policies. It must use the same store as Buckets, so that a
// transaction's slot locks cover both.
type PolicyBuckets interface {
	PolicyKeyed
	// ExpectPolicies preloads buckets into the CPU cache. asks is a hint and is not retained.
	ExpectPolicies(asks []policy.Ask)
	// Take is like DecideAll, but records the charge under id for two seconds, so that GiveBack can
	// undo it.
	Take(id TakeID, asks []policy.Ask, req limit.Request, now int64, out []limit.Decision) (allowed bool, err error)
	// GiveBack undoes exactly the charge id on one bucket, even after later requests. It returns
	// false if the charge is unknown or cannot be undone.
	GiveBack(id TakeID, slot uint16, key []byte, now int64) bool
	// Within returns the operations on policies' buckets for a transaction that has locked the slots
	// in held. Using the operations on any other slot could deadlock.
	Within(held Held) PolicyKeyed
}

// TakeID identifies the charge of one request on several buckets, so that GiveBack can undo it.
type TakeID state.TakeID
