package state

import (
	"slices"
	"sync"

	"github.com/rlserver/rlserver/limit"
)

// This file applies limit.PeekFair to the buckets of policies with FAIR, and keeps what their clients were given.

const (
	shareSets = 1 << 14
	shareWays = 8
)

// shareTable holds what up to 131,072 clients of fair buckets were lately given, in 3.1 MiB. It is neither saved nor
// replicated. A share's keyed hash selects a set. If that is full, the share with the smallest part is forgotten,
// so its client counts as quiet. No client is ever judged by what another was given.
type shareTable [shareSets]shareSet

type shareSet struct {
	mu     sync.Mutex
	hashes [shareWays]uint64
	given  [shareWays]limit.Given
}

func (t *shareTable) get(hash uint64) limit.Given {
	set := &t[hash%shareSets]
	set.mu.Lock()
	defer set.mu.Unlock()
	if way := slices.Index(set.hashes[:], hash); way >= 0 {
		return set.given[way]
	}
	return limit.Given{}
}

// add records a charge of units, or their return if they are negative.
func (t *shareTable) add(hash uint64, spec limit.Spec, now, units int64) {
	set := &t[hash%shareSets]
	set.mu.Lock()
	defer set.mu.Unlock()
	way := slices.Index(set.hashes[:], hash)
	if way < 0 && units <= 0 {
		return
	}
	if way < 0 {
		way = set.smallest(now)
		set.hashes[way], set.given[way] = hash, limit.Given{}
	}
	set.given[way] = set.given[way].Plus(spec, now, units)
}

// smallest returns a way whose share has faded, or else the one with the smallest part.
func (set *shareSet) smallest(now int64) (way int) {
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
	return p.share != 0 && p.req.Cost > 0 && p.idState == limit.IDUnknown && !p.req.End
}

// peekFair is peek for a part that must leave a margin.
func (s *Store) peekFair(p *part) limit.Decision {
	given := s.shares().get(p.share)
	if p.entry == nil {
		return limit.PeekFair(p.spec, p.spec, new(p.initialBucket()), p.now, p.now, p.req, given)
	}
	stored := s.specs.at(p.entry.bits)
	since := s.since(p.slot, p.entry, stored, &p.spec, p.now)
	return limit.PeekFair(*stored, p.spec, new(p.slot.bucket(p.entry)), since, p.now, p.req, given)
}

// chargeFair charges the loaded bucket of p, whose peek has returned d. The share gets what the bucket loses, so it
// also follows a request that changes its cost.
func (s *Store) chargeFair(p *part, stored *limit.Spec, since int64, d *limit.Decision) {
	peeked, req := *d, p.req
	if p.mustLeaveMargin() && req.AtMost {
		req.Cost = peeked.Allowed
	}
	before := limit.Used(*stored, &p.bucket, p.now)
	d.Make(stored, &p.spec, &p.bucket, since, p.now, &req)
	s.shares().add(p.share, p.spec, p.now, limit.Used(p.spec, &p.bucket, p.now)-before)
	if p.mustLeaveMargin() {
		d.Remaining = peeked.Remaining
	}
}
