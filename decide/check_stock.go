package decide

import (
	"slices"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// This file lets a check use the stocks of policies with PREFETCH; stocks.go keeps them filled.

// stockedBucket is a bucket of a check whose units have come from a stock.
type stockedBucket struct {
	stockOrigin

	units    int64
	since    time.Duration // the stock's period
	decision limit.Decision
}

// takeFromStocks moves the buckets whose stocks have the request's units to k.stocked, so that the others are
// decided without them. The check must end in settleStocks or putBack.
func (p *Pipeline) takeFromStocks(k *check, now int64) {
	if !p.forwards() {
		return
	}
	for i := len(k.buckets) - 1; i >= 0; i-- {
		rule, bucket := k.rules[i], &k.buckets[i]
		cost := bucket.Request(k.req).Cost
		if !rule.Prefetches(cost) {
			continue
		}
		version, local := p.e.cfg.Ownership.Serve(bucket.Slot)
		if local || p.queue.contains(bucket.Slot) { // it must not overtake a queued request
			continue
		}
		if taken, ok := p.e.stocks.take(&stockOrigin{rule, *bucket, version}, cost, now); ok {
			k.stocked = append(k.stocked, taken)
			k.rules, k.buckets = slices.Delete(k.rules, i, i+1), slices.Delete(k.buckets, i, i+1)
		}
	}
	k.decisions = k.decisions[:len(k.buckets)]
}

// settleStocks follows the decisions of k's other buckets, and makes the stocked ones part of k again. Only an
// allowed request uses up their units, or leads to a prefetch. So a client that floods drains no shared bucket.
func (e *Engine) settleStocks(k *check, source Source, now int64) {
	if slices.ContainsFunc(k.decisions, isDenial) {
		e.putBack(k, now)
	} else {
		e.countUse(k, source, now)
	}
	for i := range k.stocked {
		s := &k.stocked[i]
		k.add(s.rule, &s.bucket, s.slotVersion)
		k.decisions[len(k.decisions)-1] = s.decision
	}
}

// countUse tells the stocks of an allowed request. A fallback says nothing about its bucket.
func (e *Engine) countUse(k *check, source Source, now int64) {
	for i := range k.stocked {
		e.counters.stocks.used.Add(uint64(k.stocked[i].units))
		e.stocks.use(&k.stocked[i].stockOrigin, k.stocked[i].units, nil, now)
	}
	for i, rule := range k.rules {
		cost := k.buckets[i].Request(k.req).Cost
		if source == SourceOwner && rule.Prefetches(cost) && k.remoteVersions[i] != 0 {
			e.stocks.use(&stockOrigin{rule, k.buckets[i], k.remoteVersions[i]}, cost, &k.decisions[i], now)
		}
	}
}

// putBack undoes takeFromStocks for a request that was denied or has failed.
func (e *Engine) putBack(k *check, now int64) {
	for i := range k.stocked {
		s := &k.stocked[i]
		e.stocks.add(&s.stockOrigin, s.since, s.units, now)
	}
}

// stockOrigin identifies the bucket of a stock. Units are valid only for the rule and the slot version with which
// they were charged.
type stockOrigin struct {
	rule        *policy.Rule
	bucket      policy.Ask
	slotVersion uint64
}

func (o *stockOrigin) matches(other *stockOrigin) bool {
	return o.rule == other.rule && o.slotVersion == other.slotVersion
}
