package decide

import (
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// maxShadowsInFlight bounds the forwarded requests for shadow policies, so that they
// cannot crowd out requests that clients wait for. Further ones are dropped.
const maxShadowsInFlight = 1024

// evaluateShadows counts what each shadow policy would have decided, without changing result. Each
// one is evaluated separately, and its bucket is charged only if the enforced policies allowed the
// request. Errors are ignored.
func (p *Pipeline) evaluateShadows(k *check, result *Result, now int64) {
	e, req := p.e, k.req
	req.Peek = result.Allowed == 0
	if req.AtMost && !req.Peek {
		req.Cost = result.Allowed
	}
	for i, rule := range k.shadowRules {
		if !k.shadowBuckets[i].Request(k.req).Charges() {
			continue
		}
		version, local := e.cfg.Ownership.Serve(k.shadowBuckets[i].Slot)
		switch {
		case rule.Blocks():
			e.countShadow(rule, &k.shadowBuckets[i], true, now)
		case local:
			if _, err := p.access.DecideAll(k.shadowBuckets[i:i+1], req, now, p.check.one[:]); err == nil && !req.End {
				e.countShadow(rule, &k.shadowBuckets[i], isDenial(p.check.one[0]), now)
			}
		case e.cfg.Forwarding != nil:
			bucket := remoteBucket{ref: &k.shadowBuckets[i], policyVersion: rule.Version, slotVersion: version}
			denied := e.denials.find(bucket, &req, now).denial != nil
			// If a block or the denial cache answered, nothing is forwarded, not even for a shadow
			// policy (one that is counted but never enforced). That policy counts as allowing unless
			// it has a cached denial too.
			if denied || result.Source == SourceDenialCache || k.blocked() {
				e.countShadow(rule, &k.shadowBuckets[i], denied, now)
			} else {
				e.forwardShadow(rule, &k.shadowBuckets[i], version, req, now)
			}
		}
	}
}

// forwardShadow sends the request for a shadow policy to the bucket's owner, without waiting.
func (e *Engine) forwardShadow(rule *policy.Rule, bucket *policy.Ask, slotVersion uint64, req limit.Request, sent int64) {
	if e.shadowsInFlight.Add(1) > maxShadowsInFlight {
		e.shadowsInFlight.Add(-1)
		return
	}
	r := &ownerRequest{exchange: exchange{e: e, op: owner.OpDecide, slot: bucket.Slot, sent: sent}}
	r.reset(checkOptions{req: req})
	r.add(rule, bucket, slotVersion)
	r.ownKey(&r.buckets[0])
	r.next = continueWith(func() {
		e.shadowsInFlight.Add(-1)
		if r.err == nil && !req.End {
			e.countShadow(rule, &r.buckets[0], isDenial(r.decisions[0]), sent)
		}
	})
	r.encode()
	new(ownerRequests).sendAlone(r)
}
