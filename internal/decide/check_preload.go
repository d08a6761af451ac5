package decide

import (
	"bytes"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

// maxPreloaded is the most policies for which a pipeline preloads buckets.
const maxPreloaded = 8

// preloaded holds the policies that recent checks have used, and the buckets that PreloadClients
// found for them, so that Check need not compute their slots and keys again.
type preloaded struct {
	policies []preloadedPolicy // nil until the first call of PreloadClients
	clients  int               // how many its last call had
}

type preloadedPolicy struct {
	rule    *policy.Rule
	uses    int          // checks since the last call of PreloadClients
	buckets []policy.Ask // one for each client, in order
	next    int          // index of the first bucket that take has not passed
	fixed   []int        // for each bucket, the length of its key without the client
	keys    []byte       // backing array of the buckets' keys
}

// minUses is how many checks of a batch must have used a policy for it to be expected in the next.
// They must also be an eighth of the batch.
const minUses = 2

// maxCompared is how many buckets take compares with a client. It bounds the cost of a client that has none.
const maxCompared = 16

// PreloadClients loads the likely buckets of the next calls of Check into the CPU cache. It assumes
// that the policies match again which several checks have used since its last call. At first, it takes
// those of the last check.
func (p *Pipeline) PreloadClients(clients [][]byte) {
	if p.check == nil {
		return
	}
	f := &p.check.preloaded
	if f.policies == nil {
		f.policies = []preloadedPolicy{}
		for _, rule := range p.check.rules {
			f.add(rule, minUses)
		}
	}
	kept := 0
	for i := range f.policies {
		if f.policies[i].uses < max(minUses, f.clients/8) {
			f.policies[i].rule = nil
			continue
		}
		if i != kept {
			f.policies[kept], f.policies[i] = f.policies[i], f.policies[kept]
		}
		f.policies[kept].fill(p.e, clients)
		kept++
	}
	f.policies = f.policies[:kept]
	f.clients = len(clients)
}

// add starts to count the uses of rule, unless its buckets depend on more than the client's name.
func (f *preloaded) add(rule *policy.Rule, uses int) {
	n := len(f.policies)
	if n == maxPreloaded || rule.Per != nil || rule.Fair != nil || rule.Groups() || rule.Blocks() {
		return
	}
	f.policies = slices.Grow(f.policies, 1)[:n+1]
	added := &f.policies[n] // keeps the buffers of an earlier policy
	added.rule, added.uses = rule, uses
	added.buckets, added.next = added.buckets[:0], 0
}

func (f *preloadedPolicy) fill(e *Engine, clients [][]byte) {
	guess := 4*f.uses < 3*len(f.buckets) // other policies have decided for over a quarter of the last batch
	f.uses, f.next = 0, 0
	f.buckets = resize(f.buckets, len(clients))
	f.fixed, f.keys = f.fixed[:0], f.keys[:0]
	var about policy.Request
	for _, about.Client = range clients {
		if bucket := &f.buckets[len(f.fixed)]; e.setBucket(bucket, &f.keys, f.rule, &about) == nil {
			bucket.Guess = guess
			f.fixed = append(f.fixed, len(bucket.Key)-len(about.Client))
		}
	}
	f.buckets = f.buckets[:len(f.fixed)]
	e.cfg.Preloader.ExpectPolicies(f.buckets)
}

// take counts a use of rule, and returns the client's bucket if it was preloaded, and otherwise nil.
// The bucket is valid until the next call of PreloadClients.
func (f *preloaded) take(rule *policy.Rule, client []byte) *policy.Ask {
	for i := range f.policies {
		if f.policies[i].rule == rule {
			return f.policies[i].take(client)
		}
	}
	if f.policies != nil {
		f.add(rule, 1)
	}
	return nil
}

// take passes over the clients for which other policies have decided.
func (f *preloadedPolicy) take(client []byte) *policy.Ask {
	f.uses++
	for i := f.next; i < min(len(f.buckets), f.next+maxCompared); i++ {
		if bytes.Equal(f.buckets[i].Key[f.fixed[i]:], client) {
			f.next = i + 1
			return &f.buckets[i]
		}
	}
	return nil
}
