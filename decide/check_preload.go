package decide

import (
	"bytes"
	"slices"

	"github.com/rlserver/rlserver/internal/base/address"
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
	buckets []policy.Ask // one for each value, in order
	next    int          // index of the first bucket that take has not passed
	fixed   []int        // for each bucket, the length of its key without the value
	keys    []byte       // backing array of the buckets' keys

	attr [1]policy.RequestAttr // scratch space of fill
}

// minUses is how many checks of a batch must have used a policy for it to be expected in the next.
// They must also be an eighth of the batch.
const minUses = 2

// maxCompared is how many buckets take compares with a value. It bounds the cost of a value that has none.
const maxCompared = 16

// PreloadClients loads the likely buckets of the next calls of Check into the CPU cache, given their clients
// and any addresses. It assumes that the policies match again which several checks have used since its last call.
// At first, it takes those of the last check.
func (p *Pipeline) PreloadClients(clients, addresses [][]byte) {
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
		values := clients
		if byAddress(f.policies[kept].rule) {
			values = addresses
		}
		f.policies[kept].fill(p.e, values)
		kept++
	}
	f.policies = f.policies[:kept]
	f.clients = len(clients)
}

func byAddress(rule *policy.Rule) bool { return len(rule.Per) == 1 && rule.Per[0] == address.Attr }

// add starts to count the uses of rule, if one value selects its bucket: the client's name, or the address.
func (f *preloaded) add(rule *policy.Rule, uses int) {
	n := len(f.policies)
	byOneValue := rule.Per == nil || byAddress(rule)
	if n == maxPreloaded || !byOneValue || rule.Fair != nil || rule.Groups() || rule.Blocks() {
		return
	}
	f.policies = slices.Grow(f.policies, 1)[:n+1]
	added := &f.policies[n] // keeps the buffers of an earlier policy
	added.rule, added.uses = rule, uses
	added.buckets, added.next = added.buckets[:0], 0
}

func (f *preloadedPolicy) fill(e *Engine, values [][]byte) {
	guess := 4*f.uses < 3*len(f.buckets) // other policies have decided for over a quarter of the last batch
	f.uses, f.next = 0, 0
	f.buckets = resize(f.buckets, len(values))
	f.fixed, f.keys = f.fixed[:0], f.keys[:0]
	f.attr[0].Name = append(f.attr[0].Name[:0], address.Attr...)
	about := policy.Request{Attrs: f.attr[:]}
	for _, value := range values {
		about.Client, f.attr[0].Value = value, value
		if bucket := &f.buckets[len(f.fixed)]; e.setBucket(bucket, &f.keys, f.rule, &about) == nil {
			bucket.Guess = guess
			f.fixed = append(f.fixed, len(bucket.Key)-len(value))
		}
	}
	f.attr[0].Value = nil // must not keep a client's input alive
	f.buckets = f.buckets[:len(f.fixed)]
	e.cfg.Preloader.ExpectPolicies(f.buckets)
}

// take counts a use of rule, and returns the request's bucket if it was preloaded, and otherwise nil.
// The bucket is valid until the next call of PreloadClients.
func (f *preloaded) take(rule *policy.Rule, about *policy.Request) *policy.Ask {
	for i := range f.policies {
		if f.policies[i].rule != rule {
			continue
		}
		value := about.Client
		if byAddress(rule) {
			value = about.Attr(address.Attr)
		}
		return f.policies[i].take(value)
	}
	if f.policies != nil {
		f.add(rule, 1)
	}
	return nil
}

// take passes over the values for which other policies have decided.
func (f *preloadedPolicy) take(value []byte) *policy.Ask {
	f.uses++
	for i := f.next; i < min(len(f.buckets), f.next+maxCompared); i++ {
		if bytes.Equal(f.buckets[i].Key[f.fixed[i]:], value) {
			f.next = i + 1
			return &f.buckets[i]
		}
	}
	return nil
}
