package client

import "time"

// blocked reports whether a block (a policy with LIMIT 0) made the decision.
func (d *Decision) blocked() bool { return !d.Allowed && d.Policy != "" && d.Units == 0 }

// recordBlock notes the server's decision for q, which was sent at the given Client.now.
func (r *policyCache) recordBlock(q *decisionKey, decision *Decision, sent time.Duration) {
	switch {
	case decision.blocked():
		for key := range q.filedUnder {
			r.blocks.put(&key, denial{sent: sent, decision: *decision})
		}
	case !r.blocks.used.Load():
	case q.hasAPIKey() && r.findBlock(q.withoutAPIKey()) != nil:
		// The client is blocked, but this key is not. An allowed decision stops the search.
		for key := range q.filedUnder {
			r.blocks.put(&key, denial{decision: Decision{Allowed: true}})
		}
	default:
		for key := range q.filedUnder {
			r.blocks.remove(&key)
		}
	}
}

func (r *policyCache) findBlock(q *decisionKey) *denial {
	for key := range q.foundUnder {
		if cached := r.blocks.get(&key); cached != nil {
			return cached
		}
	}
	return nil
}

// lookupBlock returns the denial of q if a block made the last decision for q, or for another spelling of
// its URI, and has not expired. A new API key does not lift the block of a request without one.
func (r *policyCache) lookupBlock(q *decisionKey, now time.Duration) (Decision, bool) {
	cached := r.findBlock(q)
	if cached == nil && q.hasAPIKey() {
		cached = r.findBlock(q.withoutAPIKey())
	}
	if cached == nil || cached.decision.Allowed {
		return Decision{}, false
	}
	d := cached.decision
	if d.Wait == Never {
		return d, true
	}
	d.Wait -= now - cached.sent
	d.Reset = d.Wait
	return d, d.Wait > 0
}
