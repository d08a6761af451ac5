package decide

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/request/stock"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const (
	// minBatch is for how many requests a prefetch must suffice. With its return, it can cost two calls.
	// A prefetch takes at most a tenth of the remaining units, so none starts once fewer than 40 remain.
	minBatch = 4
	// maxGrowth bounds a prefetch by the units used since the last one. A few requests in quick succession
	// would otherwise look like a high rate.
	maxGrowth = 2

	stockBytes = 192 // the size of a bucketStock, rounded up
)

// stocks holds the units that this node has charged in advance to other nodes' buckets. No request waits for a
// prefetch: while a stock is empty, requests go to the owner. The units of an evicted stock stay charged.
// So do those of a node that crashes, until the bucket refills. A node goes on using its stock if the bucket is
// reset or its owner is down. Under steady traffic, all stocks of a bucket together would last less than 250 ms.
type stocks struct {
	e     *Engine
	table *bucketTable[bucketStock]

	inFlight atomic.Int64      // prefetches and returns
	answered background.Signal // notified after each of them
}

type bucketStock struct {
	stock.Stock
	stockOrigin // has its own copy of the key

	prefetching bool

	// These are from the owner's latest reply.
	remaining int64
	fullAt    int64
}

func newStocks(e *Engine) *stocks {
	return &stocks{e: e, table: newBucketTable[bucketStock](nil)}
}

func (s *bucketStock) noteReply(d *limit.Decision, now int64) {
	s.remaining, s.fullAt = d.Remaining, now+d.ResetMS*millisecond
}

// visit calls use, under a lock, if there is a stock of o.
func (t *stocks) visit(o *stockOrigin, use func(*bucketStock)) {
	t.table.visit(o.bucket.Slot, o.bucket.Key, func(r *row[bucketStock]) bool {
		if r.value.matches(o) {
			use(&r.value)
		}
		return false
	})
}

// take removes units from the stock of o, if it has that many.
func (t *stocks) take(o *stockOrigin, units, now int64) (taken stockedBucket, ok bool) {
	t.visit(o, func(s *bucketStock) {
		if ok = s.Take(units, time.Duration(now)); !ok {
			return
		}
		capacity := s.bucket.Spec.Burst
		taken = stockedBucket{stockOrigin: s.stockOrigin, units: units, since: s.Since(), decision: limit.Decision{
			Allowed: 1, Limit: capacity, Remaining: min(s.remaining+s.Units(), capacity-units), ResetMS: max(ceilMS(s.fullAt-now), 0),
		}}
	})
	return taken, ok
}

// use counts the units of an allowed request, and prefetches if the stock has too few for another one. reply is
// the owner's decision, or nil if the units came from the stock.
func (t *stocks) use(o *stockOrigin, units int64, reply *limit.Decision, now int64) {
	var own stockOrigin
	var left, batch int64
	at := time.Duration(now)
	t.table.put(o.bucket.Slot, o.bucket.Key, func(r *row[bucketStock]) {
		s := &r.value
		if !s.matches(o) {
			bucket := policy.Ask{Slot: o.bucket.Slot, Key: bytes.Clone(o.bucket.Key), Spec: o.bucket.Spec}
			*s = bucketStock{stockOrigin: stockOrigin{o.rule, bucket, o.slotVersion}}
		}
		r.until, r.extra = now, int64(len(o.bucket.Key))+stockBytes
		if s.Stale(at) {
			left = s.Begin(at)
		}
		if s.Use(units); reply != nil {
			s.noteReply(reply, now)
		}
		if n := s.batch(units, at); n > 0 {
			batch, s.prefetching = n, true
			left += s.Begin(at)
		}
		own = s.stockOrigin
	})
	t.giveBack(&own, left)
	if batch > 0 {
		t.prefetch(own, batch, now)
	}
}

// batch returns how many units to prefetch after a request with this cost, or 0. The batches shrink as the bucket
// empties, until each request asks the owner again.
func (s *bucketStock) batch(cost int64, now time.Duration) int64 {
	if s.prefetching || s.Has(cost, now) {
		return 0
	}
	if n := min(s.Batch(s.remaining, now), maxGrowth*s.Used()); n >= minBatch*cost {
		return n
	}
	return 0
}

// prefetch charges units for the period that has begun now. It takes all or none, and so never the last units
// of a bucket that others have emptied meanwhile.
func (t *stocks) prefetch(o stockOrigin, units, now int64) {
	if !t.isCurrent(&o) {
		t.visit(&o, func(s *bucketStock) { s.prefetching = false })
		return
	}
	t.send(owner.OpDecide, &o, units, func(r *ownerRequest) {
		arrived := t.e.cfg.Clock()
		switch {
		case r.err != nil || isDenial(r.decisions[0]):
		case r.rules[0] != o.rule: // the owner has charged a newer policy
			t.send(owner.OpSubtract, &stockOrigin{rule: r.rules[0], bucket: r.buckets[0]}, units, func(*ownerRequest) {})
		case t.add(&o, time.Duration(now), units, arrived):
			t.e.cfg.After(now+int64(stock.Lifetime)-arrived, func() { t.expire(&o, time.Duration(now)) })
		}
		t.visit(&o, func(s *bucketStock) {
			if s.prefetching = false; r.err == nil {
				s.noteReply(&r.decisions[0], arrived)
			}
		})
	})
}

// add adds units of the period since to the stock of o. If that is over, it gives them back and reports false.
func (t *stocks) add(o *stockOrigin, since time.Duration, units, now int64) (added bool) {
	t.visit(o, func(s *bucketStock) { added = s.Add(since, units, time.Duration(now)) })
	if !added {
		t.giveBack(o, units)
	}
	return added
}

func (t *stocks) expire(o *stockOrigin, since time.Duration) {
	var left int64
	t.visit(o, func(s *bucketStock) { left = s.Drain(since) })
	t.giveBack(o, left)
}

// giveBack returns unused units to their bucket. It tries once, so they never return twice. They stay charged if
// the bucket may no longer have their charge, because its policy or its owner has changed.
func (t *stocks) giveBack(o *stockOrigin, units int64) {
	if units > 0 && t.isCurrent(o) {
		t.send(owner.OpSubtract, o, units, func(r *ownerRequest) { t.e.denials.deleteKey(r.buckets[0].Key, t.e.cfg.Clock()) })
	}
}

func (t *stocks) isCurrent(o *stockOrigin) bool {
	version, _ := t.e.cfg.Ownership.Serve(o.bucket.Slot)
	return version == o.slotVersion && t.e.cfg.Policies.View().Get(o.rule.Name) == o.rule
}

// send sends a request to the owner of o's bucket without waiting, and calls done after its reply, even a
// late one, or its error.
func (t *stocks) send(op byte, o *stockOrigin, units int64, done func(*ownerRequest)) {
	r := &ownerRequest{exchange: exchange{e: t.e, op: op, slot: o.bucket.Slot, sent: t.e.cfg.Clock()}}
	r.reset(checkOptions{req: limit.Request{Cost: units}, newestPolicy: o.rule.Version, charges: true, uncached: true})
	r.add(o.rule, &o.bucket, o.slotVersion)
	r.returns = op == owner.OpSubtract
	finish := func(final *ownerRequest) {
		t.count(final)
		done(final)
		t.inFlight.Add(-1)
		t.answered.Notify()
	}
	r.next = continueWith(func() { r.afterLateReply(finish) })
	r.encode()
	t.inFlight.Add(1)
	new(ownerRequests).sendAlone(r)
}

// count adds a completed prefetch or return to the statistics.
func (t *stocks) count(r *ownerRequest) {
	switch counts := &t.e.counters.stocks; {
	case r.err != nil:
	case r.returns:
		counts.returned.Add(uint64(r.req.Cost))
	default:
		counts.prefetched.Add(uint64(r.chargedUnits(0)))
	}
}

// ReturnStocks gives back all prefetched units, including those that are on their way, and waits for the owners'
// replies until ctx ends. It follows the last decision of a stopping node.
func (e *Engine) ReturnStocks(ctx context.Context) {
	t := e.stocks
	if t == nil {
		return
	}
	// A prefetch that is answered later finds no stock, and gives its units back.
	var all []bucketStock
	t.table.visitAll(func(r *row[bucketStock]) bool {
		all = append(all, r.value)
		return true
	})
	for i := range all {
		t.giveBack(&all[i].stockOrigin, all[i].Units())
	}
	for next := t.answered.Next(); t.inFlight.Load() > 0 && ctx.Err() == nil; next = t.answered.Next() {
		select {
		case <-next:
		case <-ctx.Done():
		}
	}
}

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
