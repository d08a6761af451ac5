package decide

import (
	"bytes"

	"github.com/rlserver/rlserver/policy"
)

// prefetched holds the buckets that PrefetchClients found for one policy without PER, so that Check
// need not compute their slots and keys again.
type prefetched struct {
	rule    *policy.Rule
	buckets []policy.Ask // one for each client, in order
	next    int          // index of the bucket that take expects to be asked for
	fixed   []int        // for each bucket, the length of its key without the client
	keys    []byte       // backing array of the buckets' keys
}

// PrefetchClients loads the likely buckets of the next calls of Check into the CPU cache. It
// assumes that the policies of the last call match again. It skips policies with PER, because their
// buckets can depend on request attributes other than the client.
func (p *Pipeline) PrefetchClients(clients [][]byte) {
	if p.check == nil {
		return
	}
	f := &p.check.prefetched
	var about policy.Request
	for _, rule := range p.check.rules {
		if rule.Per != nil || rule.Groups() {
			continue
		}
		f.rule, f.next, f.buckets, f.fixed, f.keys = rule, 0, resize(f.buckets, len(clients)), f.fixed[:0], f.keys[:0]
		for _, about.Client = range clients {
			if bucket := &f.buckets[len(f.fixed)]; p.e.setBucket(bucket, &f.keys, rule, &about) == nil {
				f.fixed = append(f.fixed, len(bucket.Key)-len(about.Client))
			}
		}
		f.buckets = f.buckets[:len(f.fixed)]
		p.e.cfg.PolicyBuckets.ExpectPolicies(f.buckets)
	}
}

// take returns the next prefetched bucket if it belongs to rule and client, and otherwise nil.
// The bucket is valid until the next call of PrefetchClients.
func (f *prefetched) take(rule *policy.Rule, client []byte) *policy.Ask {
	i := f.next
	if rule != f.rule || i == len(f.buckets) || !bytes.Equal(f.buckets[i].Key[f.fixed[i]:], client) {
		return nil
	}
	f.next++
	return &f.buckets[i]
}
