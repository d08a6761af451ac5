package decide

import (
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/bucketname"
	"github.com/rlserver/rlserver/internal/topk"
	"github.com/rlserver/rlserver/policy"
)

const (
	// maxTopTables is the number of policies that have their own table of frequent buckets, so that
	// no other policy can displace those. All other policies share one table.
	maxTopTables = 64
	topShards    = 4 // shards of a policy's table, which so lists 128 buckets

	// In each period of 2^periodBits ns (about a second), a table counts its first exactPerPeriod
	// requests and denials exactly. Of further ones it counts one in sampleWeight, which keeps the
	// cost low on a busy node.
	periodBits     = 30
	exactPerPeriod = 256
	sampleWeight   = 64
)

// policyTops finds the buckets of policies and of Envoy's rules with the most requests and denials.
type policyTops struct {
	seed   maphash.Seed
	shared *topTable

	rules *topTable     // of all domains; see CountHit
	hits  atomic.Uint64 // the serial number of the last hit

	mu     sync.Mutex
	owners []*policyCounter // the policies that have their own table; guarded by mu
	fullIn atomic.Int64     // the last period in which no table was free
}

type topTable struct {
	*topk.Table

	samplers [2]sampler // by topk.Kind
}

// sampler selects the requests that a table counts.
type sampler struct {
	busyIn atomic.Int64 // the last period that had exactPerPeriod requests
	period atomic.Int64 // the period of the last request that was counted exactly
	exact  atomic.Int64 // the requests that were counted exactly in that period
}

// skips reports whether the request with the serial number n is left out of the sample.
// Multiplying by the golden ratio spreads the sample evenly, also over clients that take turns.
func (s *sampler) skips(n uint64, now int64) bool {
	return n*0x9e3779b97f4a7c15 > math.MaxUint64/sampleWeight && s.busyIn.Load() == now>>periodBits
}

// weight returns how many requests a request that was not skipped represents.
func (s *sampler) weight(now int64) uint32 {
	period := now >> periodBits
	if s.busyIn.Load() == period {
		return sampleWeight
	}
	if s.period.Swap(period) != period {
		s.exact.Store(0)
	}
	if s.exact.Add(1) >= exactPerPeriod {
		s.busyIn.Store(period)
	}
	return 1
}

// skips reports whether the decision with the serial number n needs no call of record.
func (t *topTable) skips(n uint64, denied bool, now int64) bool {
	return t.samplers[topk.Asked].skips(n, now) && (!denied || t.samplers[topk.Denied].busyIn.Load() == now>>periodBits)
}

func (t *policyTops) tableOf(counter *policyCounter) *topTable {
	if counter != nil {
		if own := counter.top.Load(); own != nil {
			return own
		}
	}
	return t.shared
}

// record adds a policy's decision for the bucket key to its table. counter may be nil. n is the
// serial number of the decision.
func (t *policyTops) record(counter *policyCounter, rule *policy.Rule, key []byte, denied bool, n uint64, now int64) {
	// Policies for single clients get no table, because thousands of them would take all tables.
	if counter != nil && counter.top.Load() == nil && t.fullIn.Load() != now>>periodBits && rule.Client == "" {
		t.assignTable(counter, now)
	}
	t.add(t.tableOf(counter), rule.NamedKey(key), denied, n, now)
}

func (t *policyTops) add(table *topTable, key []byte, denied bool, n uint64, now int64) {
	h := maphash.Bytes(t.seed, key)
	key = key[:min(len(key), bucketname.MaxListedKey)]
	if s := &table.samplers[topk.Asked]; !s.skips(n, now) {
		table.Add(topk.Asked, h, key, s.weight(now), now)
	}
	if s := &table.samplers[topk.Denied]; denied && !s.skips(n, now) {
		table.Add(topk.Denied, h, key, s.weight(now), now)
	}
}

// assignTable gives a policy its own table, if one is free. It first frees the tables of policies
// without recent requests.
func (t *policyTops) assignTable(counter *policyCounter, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if counter.top.Load() != nil {
		return
	}
	t.owners = slices.DeleteFunc(t.owners, func(owner *policyCounter) bool {
		lastUse := (owner.top.Load().samplers[topk.Asked].period.Load() + 1) << periodBits
		idle := now-lastUse > topk.Memory
		if idle {
			owner.top.Store(nil)
		}
		return idle
	})
	if len(t.owners) == maxTopTables {
		t.fullIn.Store(now >> periodBits)
		return
	}
	table := &topTable{Table: topk.New(topShards, uint64(now))}
	table.samplers[topk.Asked].period.Store(now >> periodBits)
	counter.top.Store(table)
	t.owners = append(t.owners, counter)
}

// TopBuckets returns a report with the buckets of policies and rules for which this node answered the
// most requests and denials in the last one to two minutes. The lists need activity.Merge to be sorted.
func (e *Engine) TopBuckets(now int64) (r activity.Report) {
	t := &e.tops
	tables := []*topTable{t.shared}
	t.mu.Lock()
	for _, owner := range t.owners {
		tables = append(tables, owner.top.Load())
	}
	t.mu.Unlock()
	for _, table := range tables {
		table.addTo(&r, describeBucket, now)
	}
	t.rules.addTo(&r, describeRuleBucket, now)
	return r
}

func (t *topTable) addTo(r *activity.Report, describe func(topk.Key) activity.Top, now int64) {
	for _, k := range t.List(topk.Denied, math.MaxInt, now) {
		r.MostDenied = append(r.MostDenied, describe(k))
	}
	for _, k := range t.List(topk.Asked, math.MaxInt, now) {
		r.MostAsked = append(r.MostAsked, describe(k))
	}
}

func describeBucket(k topk.Key) activity.Top {
	name, client := bucketname.OfKey([]byte(k.Key))
	return activity.Top{Policy: name.Policy, Bucket: name.Bucket, Client: client, Count: k.Count}
}
