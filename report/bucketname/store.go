package bucketname

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// State is what a bucket would do with a request of one unit.
type State struct {
	Name Name // without secrets
	// Spec is the limit of a key or of a domain's rule. It is zero if only the bucket knows it, and that is full.
	Spec limit.Spec
	// Decision has the Remaining and ResetMS of the bucket as it is.
	Decision  limit.Decision
	Used      int64 // as in RL.USAGE, so it can exceed the limit
	AtMost    bool  // Decision.WaitMS is only an upper bound, because the owner could not tell
	Penalized bool
	Shadow    bool // the bucket belongs to a domain's rule in shadow mode
	Unknown   bool // the bucket's owner did not answer, so Decision is not valid
	Presumed  bool // a bucket with a label is not stored, but counts as emptied because its slot has lost data

	// With one of these, the bucket may stand for units that Used lacks.
	Detoured bool // a quota is on a detour to it, so an undo may bring a count back; see policy.Detour
	Awaited  bool // its slot has no copy, so failed nodes may bring a count back
}

// Partial reports whether a reset may erase more units than s.Used, even if the bucket looks full.
func (s *State) Partial() bool { return s.Detoured || s.Awaited }

// IsQuota reports whether the bucket has a window of a day or more, had one before a recent change, or may have one.
func (s *State) IsQuota() bool {
	return policy.IsQuota(s.Spec) || s.Detoured || s.Spec.Window == 0 && (s.Unknown || s.Awaited)
}
