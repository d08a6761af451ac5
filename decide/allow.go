package decide

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Allow decides req with the bucket of key, and charges the bucket if req is allowed. It returns a
// Pending if the decision has to wait for the node that owns the key. It does not retain key.
func (p *Pipeline) Allow(key []byte, spec limit.Spec, req limit.Request, now int64) (*Result, Pending, error) {
	if req.ID != 0 || spec.Algorithm == limit.Concurrency {
		if err := spec.Algorithm.Check(req); err != nil {
			return nil, nil, &kindError{ErrInvalid, err}
		}
	}
	slot := state.Slot(key)
	version, local, err := p.locate(slot)
	if err != nil {
		return nil, nil, err
	}
	if !local {
		if err := p.beforeForward(); err != nil {
			return nil, nil, err
		}
		k := &p.queue.nextCheck().check // built where checkRemote queues it, to save a copy
		k.setKey(slot, version, key, &spec, &req)
		result, pending := p.checkRemote(k, now, now)
		return result, pending, nil
	}
	if p.result.Decision, err = p.access.Decide(key, spec, req, now); err != nil {
		return nil, nil, err
	}
	if isDenial(p.result.Decision) && counted(&req) {
		p.e.logDenial(requester{name: key}, "", SourceOwner, now)
	}
	return p.finishAllow(spec.Algorithm, &req, SourceOwner), nil, nil
}

// finishAllow adds the decision in p.result to the statistics, and returns p.result with its source
// set.
func (p *Pipeline) finishAllow(algorithm limit.Algorithm, req *limit.Request, source Source) *Result {
	if counted(req) {
		p.e.counters.countDecision(p.lane, algorithm, p.result.Allowed > 0)
	}
	p.result.Rule, p.result.Source = nil, source
	return &p.result
}

// setKey makes k the check of an Allow request, with one bucket and a copy of key. It fills the bucket
// in place, because copying a struct that was just written stalls the CPU.
func (k *check) setKey(slot uint16, remoteVersion uint64, key []byte, spec *limit.Spec, req *limit.Request) {
	k.reset(checkOptions{keyed: true})
	k.req, k.charges = *req, req.Charges()
	k.add(noPolicy, &policy.Ask{}, remoteVersion)
	k.keys = append(k.keys, key...)
	bucket := &k.buckets[0]
	bucket.Slot, bucket.Key = slot, k.keys
	bucket.Spec = *spec
}
