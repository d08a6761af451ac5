package decide

import (
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/topk"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/policy"
)

const (
	// maxTopTables is the number of policies that have their own table of frequent buckets, so that
	// no other policy can displace those. All other policies share one table.
	maxTopTables = 64
	topShards    = 4 // shards of a policy's table, which so lists 128 buckets
)

// policyTops finds the buckets of policies and of Envoy's rules with the most requests and denials.
type policyTops struct {
	seed   maphash.Seed
	shared *topTable

	rules *topTable     // of all domains; see CountHit
	hits  atomic.Uint64 // the serial number of the last hit

	mu     sync.Mutex
	owners []*policyCounter // the policies that have their own table; guarded by mu
	fullIn atomic.Int64     // the last second in which no table was free
}

type topTable struct {
	*topk.Table

	asked, denied topk.Sampler
}

// count counts a decision for the bucket with hash h. serial numbers the decisions. key returns what is
// listed for the bucket, and is rarely called.
func (t *topTable) count(h, serial uint64, denied bool, now int64, key func() []byte) {
	if n := t.asked.Count(h, serial, now); n > 0 {
		t.Add(topk.Asked, h, key, n, now)
	}
	if !denied {
		return
	}
	if n := t.denied.Count(h, serial, now); n > 0 {
		t.Add(topk.Denied, h, key, n, now)
	}
}

func listedPart(key []byte) []byte { return key[:min(len(key), bucketname.MaxListedKey)] }

// record adds a policy's decision for the bucket key to its table. serial numbers the decisions of counter.
func (t *policyTops) record(counter *policyCounter, rule *policy.Rule, key []byte, denied bool, serial uint64, now int64) {
	table := counter.top.Load()
	if table == nil {
		table = t.assignTable(counter, rule, now)
	}
	h := maphash.Bytes(t.seed, key)
	if rule.Policy.Bucket != "" { // other policies have the same key
		h ^= maphash.String(t.seed, rule.Name)
	}
	table.count(h, serial, denied, now, func() []byte { return listedPart(rule.NamedKey(key)) })
}

// assignTable gives a policy its own table if one is free, and otherwise returns the shared one. It first
// frees the tables of policies without recent requests.
func (t *policyTops) assignTable(counter *policyCounter, rule *policy.Rule, now int64) *topTable {
	second := now / int64(time.Second)
	// Policies for single clients get no table, because thousands of them would take all tables.
	if rule.Client != "" || !counter.own || t.fullIn.Load() == second {
		return t.shared
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if table := counter.top.Load(); table != nil {
		return table
	}
	t.owners = slices.DeleteFunc(t.owners, func(owner *policyCounter) bool {
		idle := owner.top.Load().asked.Idle(now)
		if idle {
			owner.top.Store(nil)
		}
		return idle
	})
	if len(t.owners) == maxTopTables {
		t.fullIn.Store(second)
		return t.shared
	}
	table := &topTable{Table: topk.New(topShards, uint64(now))}
	table.asked.Start(now)
	counter.top.Store(table)
	t.owners = append(t.owners, counter)
	return table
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
