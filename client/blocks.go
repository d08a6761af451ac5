package client

import "time"

// blocked reports whether a block (a policy with LIMIT 0) made the decision.
func (d *Decision) blocked() bool { return !d.Allowed && d.Policy != "" && d.Units == 0 }

// blockCache remembers the requests that a block has denied, so that an outage does not lift the
// block.
type blockCache struct {
	denials *lossyCache[denial]
}

// record notes the server's decision for q, which was sent at the given Client.now.
func (b *blockCache) record(q *decisionKey, decision *Decision, sent time.Duration) {
	switch {
	case decision.blocked():
		for key := range q.filedUnder {
			b.denials.put(&key, denial{sent: sent, decision: *decision})
		}
	case !b.denials.used.Load():
	case q.hasAPIKey() && b.findWithoutKey(q) != nil:
		// The client is blocked, but this key is not. An allowed decision stops the search.
		for key := range q.filedUnder {
			b.denials.put(&key, denial{decision: Decision{Allowed: true}})
		}
	default:
		for key := range q.filedUnder {
			b.denials.remove(&key)
		}
	}
}

func (b *blockCache) find(q *decisionKey) *denial {
	for key := range q.foundUnder {
		if cached := b.denials.get(&key); cached != nil {
			return cached
		}
	}
	return nil
}

func (b *blockCache) findWithoutKey(q *decisionKey) *denial {
	keyless := q.withoutAPIKey()
	return b.find(&keyless)
}

// lookup returns the denial of q if a block made the last decision for q, or for another spelling of
// its URI, and has not expired. A new API key does not lift the block of a request without one.
func (b *blockCache) lookup(q *decisionKey, now time.Duration) (Decision, bool) {
	cached := b.find(q)
	if cached == nil && q.hasAPIKey() {
		cached = b.findWithoutKey(q)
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
