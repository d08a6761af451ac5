package decide

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Busy reports whether a policy with FAIR has denied the request for now, although the visitor has exceeded no limit
// of its own. A bucket for each client is the visitor's own, even if its API keys share it fairly.
func (r *Result) Busy() bool {
	deniedForNow := isDenial(r.Decision) && r.WaitMS >= 0
	return deniedForNow && r.Rule != nil && r.Rule.Fair != nil && !r.Rule.CountsBy("client")
}

// contenderOrKey returns what a decision on bucket is about: the contender for a fair bucket, and otherwise the whole
// bucket. Denials are cached under it, and requests are counted by it.
func contenderOrKey(bucket *policy.Ask) []byte {
	if bucket.Contender != nil {
		return bucket.Contender
	}
	return bucket.Key
}

// fewestRemaining returns the index of the decision with the fewest remaining units. It replaces policy.Tightest
// for an allowed request if that chooses a fair bucket. Such a bucket never looks full, and would hide the
// client's own limit in every reply.
func fewestRemaining(decisions []limit.Decision) (index int) {
	for i := range decisions {
		if decisions[i].Remaining < decisions[index].Remaining {
			index = i
		}
	}
	return index
}
