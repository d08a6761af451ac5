package client

import "sync/atomic"

// exempted reports whether an exemption made the decision.
func (d *Decision) exempted() bool { return d.Allowed && d.Policy != "" && d.Units == 0 }

// exemptCache remembers the requests that were exempt at their last decision, so that a fallback does
// not apply the policies of other clients to them. An entry applies to exactly one request.
type exemptCache struct {
	requests *lossyCache[policyVersion]
	used     atomic.Bool // saves a lookup per decision until the first exemption is seen
}

// record notes the server's decision for q.
func (e *exemptCache) record(q *decisionKey, decision *Decision) {
	switch {
	case decision.exempted():
		id := policyVersion{decision.Policy, decision.Version}
		if last := e.lookup(q); last == nil || *last != id {
			e.used.Store(true)
			e.requests.put(q, id)
		}
	case e.used.Load():
		e.requests.remove(q)
	}
}

// lookup returns the exemption that made the last decision for q, or nil.
func (e *exemptCache) lookup(q *decisionKey) *policyVersion {
	if !e.used.Load() {
		return nil
	}
	return e.requests.get(q)
}
