package state

import (
	"slices"
	"sync"

	"github.com/rlserver/rlserver/limit"
)

// Contenders applies limit.PeekFair to the buckets of policies with FAIR, and keeps what their clients were given.
type Contenders struct {
	store *Store
	table func() *contenderTable // allocates the table at its first call
}

const (
	contenderSets = 1 << 14
	contenderWays = 8
)

// contenderTable holds what up to 131,072 clients of fair buckets were lately given, in 4.1 MiB. It is neither saved nor
// replicated. A contender's keyed hash selects a set. If that is full, the contender with the smallest part is forgotten,
// so its client counts as quiet. No client is ever judged by what another was given.
//
// Each bucket also has a contender under its own hash, which holds its current round. That contender gets every charge, so
// it is forgotten last.
type contenderTable [contenderSets]contenderSet

type contenderSet struct {
	mu     sync.Mutex
	hashes [contenderWays]uint64
	given  [contenderWays]contender
}

// contender is what was given in one round of a bucket. A new round begins when the bucket is full, for whatever reason,
// or gets another rate. What was given in earlier rounds no longer counts.
type contender struct {
	limit.Given
	round uint64
}

func (s contender) in(round uint64) limit.Given {
	if s.round != round {
		return limit.Given{}
	}
	return s.Given
}

func (t *contenderTable) get(hash uint64) contender {
	set := &t[hash%contenderSets]
	set.mu.Lock()
	defer set.mu.Unlock()
	if way := slices.Index(set.hashes[:], hash); way >= 0 {
		return set.given[way]
	}
	return contender{}
}

// add records a charge of units, or their return if they are negative. used is as in limit.Given.Plus.
func (t *contenderTable) add(hash, round uint64, spec limit.Spec, now, used, units int64) {
	set := &t[hash%contenderSets]
	set.mu.Lock()
	defer set.mu.Unlock()
	way := slices.Index(set.hashes[:], hash)
	if way < 0 && units <= 0 {
		return
	}
	if way < 0 {
		way = set.smallest(now)
		set.hashes[way], set.given[way] = hash, contender{}
	}
	set.given[way] = contender{set.given[way].in(round).Plus(spec, now, used, units), round}
}

// giveBack records that units have returned to the bucket without a decision.
func (t *contenderTable) giveBack(hash uint64, spec limit.Spec, now, units int64) {
	t.add(hash, t.get(hash).round, spec, now, spec.Burst, -units)
}

// Refund takes units that RefundPolicy has returned to a bucket off ask.Contender, if there is one.
func (cs *Contenders) Refund(ask *Ask, units, now int64) {
	if ask.Contender != nil && units > 0 {
		cs.table().giveBack(cs.hash(ask.Contender), ask.Spec, now, units)
	}
}

// hash is never 0.
func (cs *Contenders) hash(contender []byte) uint64 { return cs.store.hash(contender) | 1<<63 }

// round returns the round of p's bucket, which is stored under a spec and has used units in use.
func (t *contenderTable) round(p *part, stored *limit.Spec, used int64) uint64 {
	round := t.get(p.hash).round
	if used == 0 || stored.Limit != p.spec.Limit || stored.Window != p.spec.Window {
		round++
	}
	return round
}

// smallest returns a way whose contender has faded, or else the one with the smallest part.
func (set *contenderSet) smallest(now int64) (way int) {
	for i, given := range set.given {
		if given.Until <= now {
			return i
		}
		if given.Part < set.given[way].Part {
			way = i
		}
	}
	return way
}

// mustLeaveMargin reports whether limit.PeekFair decides p. A request that was allowed earlier may finish, and a
// cost of 0 reads the bucket as it is.
func (p *part) mustLeaveMargin() bool {
	return p.contender != 0 && p.req.Cost > 0 && p.idState == limit.IDUnknown && !p.req.End
}

// peekFair is peek for a part that must leave a margin.
func (cs *Contenders) peekFair(p *part) limit.Decision {
	if p.entry == nil {
		return limit.PeekFair(p.spec, p.spec, new(p.initialBucket()), p.now, p.now, p.req, limit.Given{})
	}
	stored, bucket := cs.store.specs.at(p.entry.bits), p.slot.bucket(p.entry)
	since := cs.store.Schedules.since(p.slot, p.entry, stored, &p.spec, p.now)
	round := cs.table().round(p, stored, limit.Used(*stored, &bucket, p.now))
	return limit.PeekFair(*stored, p.spec, &bucket, since, p.now, p.req, cs.table().get(p.contender).in(round))
}

// chargeFair charges the loaded bucket of p, whose peek has returned d. The contender gets what the bucket loses, so it
// also follows a request that changes its cost.
func (cs *Contenders) chargeFair(p *part, stored *limit.Spec, since int64, d *limit.Decision) {
	peeked, req := *d, p.req
	if p.mustLeaveMargin() && req.AtMost {
		req.Cost = peeked.Allowed
	}
	before := limit.UsedSince(*stored, p.spec, &p.bucket, since, p.now)
	round := cs.table().round(p, stored, before)
	d.Make(stored, &p.spec, &p.bucket, since, p.now, &req)
	units := limit.Used(p.spec, &p.bucket, p.now) - before
	cs.table().add(p.contender, round, p.spec, p.now, before, units)
	cs.table().add(p.hash, round, p.spec, p.now, before, units)
	if p.mustLeaveMargin() {
		d.Remaining = peeked.Remaining
	}
}
