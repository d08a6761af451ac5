package decide

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/top"
)

// PolicyCount holds the counts of one policy since the node started, without peeks and requests with cost 0.
type PolicyCount struct {
	Name         string
	Decisions    uint64 // requests that the policy decided
	Denied       uint64 // requests that the policy denied, even if another policy denied too
	Shadowed     uint64 // requests that the policy evaluated in shadow mode
	ShadowDenied uint64 // requests that the policy would have denied, in shadow mode
	Fallbacks    uint64 // requests that were decided without the bucket's owner
	Exempted     uint64 // requests that the policy matched as an exemption
}

// maxCounted bounds the policies that have their own counters, because there can be a
// million policies for single clients. PolicyCounts frees those of deleted policies.
const maxCounted = 10_000

const countShards = 16

// policyCounts holds the counters of all policies.
type policyCounts struct {
	seed   maphash.Seed
	shards [countShards]countShard
}

type countShard struct {
	mu     sync.RWMutex
	byName map[string]*policyCounter // guarded by mu
	others policyCounter             // of deleted policies, and of those for which byName has no room
}

// full needs mu.
func (s *countShard) full() bool { return len(s.byName) >= maxCounted/countShards }

type policyCounter struct {
	decisions, denied, shadowed, shadowDenied, fallbacks, exempted atomic.Uint64
	deleted                                                        atomic.Bool // the counter was removed from its shard

	own bool // the counter is one policy's
	top top.Seat
}

// seat returns nil for a counter that policies share.
func (p *policyCounter) seat() *top.Seat {
	if !p.own {
		return nil
	}
	return &p.top
}

// cachedCounter saves the lookup of a policy's counters, because consecutive requests
// mostly match the same policies.
type cachedCounter struct {
	rule    *policy.Rule
	counter *policyCounter
}

// get returns the counters of rule.
func (c *cachedCounter) get(rule *policy.Rule, all *policyCounts) *policyCounter {
	if c.rule != rule || !c.counter.own || c.counter.deleted.Load() {
		c.rule, c.counter = rule, all.counter(rule.Name)
	}
	return c.counter
}

// countPolicy counts a policy's decision for a bucket.
func (e *Engine) countPolicy(counter *policyCounter, rule *policy.Rule, bucket *policy.Ask, denied bool, now int64) {
	e.tell(rule, denied)
	e.tops.Count(counter.seat(), rule, bucket.Slot, contenderOrKey(bucket), denied, counter.countDecision(denied), now)
}

// countShadow counts what a shadow policy would have decided for a bucket.
func (e *Engine) countShadow(rule *policy.Rule, bucket *policy.Ask, denied bool, now int64) {
	e.tell(rule, denied)
	counter := e.policyCounts.counter(rule.Name)
	e.tops.Count(counter.seat(), rule, bucket.Slot, contenderOrKey(bucket), denied, counter.countShadow(denied), now)
}

func (e *Engine) tell(rule *policy.Rule, denied bool) {
	if e.cfg.OnPolicy != nil {
		e.cfg.OnPolicy(rule, denied)
	}
}

// countDecision counts a decision, and returns its serial number.
func (p *policyCounter) countDecision(denied bool) uint64 {
	n := p.decisions.Add(1)
	if denied {
		p.denied.Add(1)
	}
	return n
}

// countShadow counts a decision, and returns its serial number.
func (p *policyCounter) countShadow(denied bool) uint64 {
	n := p.shadowed.Add(1)
	if denied {
		p.shadowDenied.Add(1)
	}
	return n
}

func (p *policyCounter) add(other *policyCounter) {
	p.decisions.Add(other.decisions.Load())
	p.denied.Add(other.denied.Load())
	p.shadowed.Add(other.shadowed.Load())
	p.shadowDenied.Add(other.shadowDenied.Load())
	p.fallbacks.Add(other.fallbacks.Load())
	p.exempted.Add(other.exempted.Load())
}

func (p *policyCounter) load(name string) PolicyCount {
	return PolicyCount{
		Name: name, Decisions: p.decisions.Load(), Denied: p.denied.Load(), Shadowed: p.shadowed.Load(),
		ShadowDenied: p.shadowDenied.Load(), Fallbacks: p.fallbacks.Load(), Exempted: p.exempted.Load(),
	}
}

func (p *policyCounts) shard(name string) *countShard {
	return &p.shards[maphash.String(p.seed, name)%countShards]
}

// counter returns a policy's counters, and creates them if needed. If the shard is full, they are
// those that it has for all further policies.
func (p *policyCounts) counter(name string) *policyCounter {
	s := p.shard(name)
	s.mu.RLock()
	counter, full := s.byName[name], s.full()
	s.mu.RUnlock()
	if counter != nil || full {
		return cmp.Or(counter, &s.others)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if counter = s.byName[name]; counter == nil && !s.full() {
		if s.byName == nil {
			s.byName = map[string]*policyCounter{}
		}
		counter = &policyCounter{own: true}
		s.byName[name] = counter
	}
	return cmp.Or(counter, &s.others)
}

// PolicyCounts returns the counts of at most 10,000 existing policies (maxCounted),
// sorted by name.
func (e *Engine) PolicyCounts() []PolicyCount {
	view := e.cfg.Policies.View()
	var all []PolicyCount
	for i := range e.policyCounts.shards {
		all = e.policyCounts.shards[i].appendTo(all, view)
	}
	slices.SortFunc(all, func(a, b PolicyCount) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// CountsAllPolicies reports whether there is room for the counters of every further policy that applies.
func (e *Engine) CountsAllPolicies() bool {
	for i := range e.policyCounts.shards {
		s := &e.policyCounts.shards[i]
		s.mu.RLock()
		full := s.full()
		s.mu.RUnlock()
		if full {
			return false
		}
	}
	return true
}

// appendTo appends the counts of existing policies, and frees the counters of deleted ones.
func (s *countShard) appendTo(all []PolicyCount, view *policy.View) []PolicyCount {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, counter := range s.byName {
		if view.Get(name) == nil {
			counter.deleted.Store(true)
			s.others.add(counter)
			delete(s.byName, name)
			continue
		}
		all = append(all, counter.load(name))
	}
	return all
}

// PolicyTotals returns the sum over all policies, including deleted ones. It is added up here, because
// all decisions would contend for one counter.
func (e *Engine) PolicyTotals() PolicyCount {
	var sum policyCounter
	for i := range e.policyCounts.shards {
		e.policyCounts.shards[i].addTo(&sum)
	}
	return sum.load("")
}

func (s *countShard) addTo(sum *policyCounter) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	sum.add(&s.others)
	for _, counter := range s.byName {
		sum.add(counter)
	}
}
