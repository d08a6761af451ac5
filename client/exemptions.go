package client

// exempted reports whether an exemption made the decision.
func (d *Decision) exempted() bool { return d.Allowed && d.Policy != "" && d.Units == 0 }

// exemptCache remembers the requests that were exempt at their last decision, so that a fallback does
// not apply the policies of other clients to them. An entry applies to exactly one request.
type exemptCache struct {
	requests *lossyCache[policyVersion]
}

// record notes the server's decision for q.
func (e *exemptCache) record(q *decisionKey, decision *Decision) {
	if !decision.exempted() {
		e.requests.remove(q)
		return
	}
	id := policyVersion{decision.Policy, decision.Version}
	if last := e.requests.get(q); last == nil || *last != id {
		e.requests.put(q, id)
	}
}
