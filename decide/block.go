package decide

import (
	"github.com/rlserver/rlserver/policy"
)

// matchBlocks adds to k the blocks (policies with LIMIT 0) among k.picks, and reports whether there
// are any. A blocked request uses no bucket of an enforced policy, so it cannot fail because of one.
func (k *matcher) matchBlocks(e *Engine, about *policy.Request) bool {
	for i := range k.picks {
		if rule := k.picks[i].Rule; rule != nil && rule.Blocks() {
			// The bucket only identifies the client in the statistics. If its key is too long, the
			// block must still deny.
			var bucket policy.Ask
			_ = e.setBucket(&bucket, &k.keys, rule, about)
			k.rules, k.buckets = append(k.rules, rule), append(k.buckets, bucket)
		}
	}
	return len(k.rules) > 0
}

// blocked reports whether k.rules are blocks. They are either all blocks or none.
func (k *check) blocked() bool { return len(k.rules) > 0 && k.rules[0].Blocks() }

// denyBlocked denies a blocked request. It needs no owner, so it also works while owners are down.
func (p *Pipeline) denyBlocked(k *check, now int64) *Result {
	for i := range k.shadowBuckets {
		p.avoidDeadlock(k.shadowBuckets[i].Slot)
	}
	k.decideBlocks(now)
	return p.finishCheck(k, SourceOwner, now)
}

func (k *check) decideBlocks(now int64) {
	for i, rule := range k.rules {
		k.decisions[i] = rule.BlockDecision(now)
	}
}

// capWaits shortens the wait of each denial to the time that its policy has left. Otherwise clients
// would wait for, or cache, a denial by a policy that no longer exists.
func (k *check) capWaits(now int64) {
	for i, rule := range k.rules {
		if rule.Expires != 0 {
			k.decisions[i] = rule.CapWait(k.decisions[i], now)
		}
	}
}
