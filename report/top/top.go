// Package top finds the buckets of policies and of Envoy's rules with the most requests and denials. DESIGN.md lists
// its invariants.
// This package is not part of the API, and may change in any release.
package top

import (
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/topk"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/bucketname"
)

const (
	// maxTopTables is the number of policies that have their own table of frequent buckets, so that
	// no other policy can displace those. All other policies share one table.
	maxTopTables = 64
	topShards    = 4 // shards of a policy's table, which so lists 128 buckets
)

// Tables counts the answers of one node. It is safe for concurrent use.
type Tables struct {
	seed   maphash.Seed
	shared *topTable

	rules *topTable     // of all domains; see CountRule
	hits  atomic.Uint64 // the serial number of the last hit

	mu     sync.Mutex
	seats  []*Seat      // those that have a table; guarded by mu
	fullIn atomic.Int64 // the last second in which no table was free
}

// Seat holds the table that one policy has for itself, if it has one.
type Seat struct{ table atomic.Pointer[topTable] }

// New returns empty Tables.
func New(seed maphash.Seed) *Tables {
	random := maphash.String(seed, "top") | 1
	return &Tables{
		seed:   seed,
		shared: &topTable{Table: topk.New(topk.MaxShards, random)},
		rules:  &topTable{Table: topk.New(topk.MaxShards, random)},
	}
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

// Count adds a policy's decision for the bucket key. serial numbers the decisions of seat, which is nil
// if the policy must use the shared table.
func (t *Tables) Count(seat *Seat, rule *policy.Rule, slot uint16, key []byte, denied bool, serial uint64, now int64) {
	table := t.tableOf(seat, rule, now)
	h := maphash.Bytes(t.seed, key)
	if rule.Policy.Bucket != "" { // other policies have the same key
		h ^= maphash.String(t.seed, rule.Name)
	}
	table.count(h, serial, denied, now, func() []byte { return listedPart(rule.ShownKey(key, slot)) })
}

// CountRule adds a hit of the bucket key of a domain's rule. name returns the bucket's name, and is rarely called.
func (t *Tables) CountRule(key []byte, shadow, denied bool, now int64, name func() bucketname.Name) {
	h := maphash.Bytes(t.seed, key)
	if shadow {
		h ^= 1 << 63
	}
	t.rules.count(h, t.hits.Add(1), denied, now, func() []byte {
		named := name()
		return listedPart(append(wire.AppendBytes(wire.AppendBool(nil, shadow), named.Bucket), named.Policy...))
	})
}

// tableOf gives a policy its own table if one is free, and otherwise returns the shared one. It first
// frees the tables of policies without recent requests.
func (t *Tables) tableOf(seat *Seat, rule *policy.Rule, now int64) *topTable {
	if seat == nil {
		return t.shared
	}
	if table := seat.table.Load(); table != nil {
		return table
	}
	second := now / int64(time.Second)
	// Policies for single clients get no table, because thousands of them would take all tables.
	if rule.Client != "" || t.fullIn.Load() == second {
		return t.shared
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if table := seat.table.Load(); table != nil {
		return table
	}
	t.seats = slices.DeleteFunc(t.seats, func(other *Seat) bool {
		idle := other.table.Load().asked.Idle(now)
		if idle {
			other.table.Store(nil)
		}
		return idle
	})
	if len(t.seats) == maxTopTables {
		t.fullIn.Store(second)
		return t.shared
	}
	table := &topTable{Table: topk.New(topShards, uint64(now))}
	table.asked.Start(now)
	seat.table.Store(table)
	t.seats = append(t.seats, seat)
	return table
}

// Report returns the buckets of policies and rules for which this node answered the
// most requests and denials in the last one to two minutes. The lists need activity.Merge to be sorted.
func (t *Tables) Report(now int64) (r activity.Report) {
	tables := []*topTable{t.shared}
	t.mu.Lock()
	for _, other := range t.seats {
		tables = append(tables, other.table.Load())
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

// describeRuleBucket decodes a key that CountRule has added.
func describeRuleBucket(k topk.Key) activity.Top {
	r := wire.NewReader([]byte(k.Key))
	return activity.Top{Shadow: r.Byte() == 1, Bucket: string(r.Bytes()), Policy: string(r.Rest()), Count: k.Count}
}
