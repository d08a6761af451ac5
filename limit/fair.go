package limit

import (
	"math/bits"
	"sort"
)

// This file lets several clients share a token bucket fairly. A request must leave a margin in the bucket, which
// grows with what its client was lately given. So as the bucket drains, those who take most are denied first.
//
// A client that was given the part p of the burst must leave sqrt(p)/2 of the burst. With a burst of 1,000:
//
//	lately given   0   2    45  250  1,000
//	margin         0  22   106  250    500
//
// No client counts as given more than the bucket has in use. A client alone thus gets the whole rate from a bucket
// that keeps 390 units. Twenty greedy clients keep it at a tenth. Without the root they would keep it at a fortieth,
// and a quiet client's larger request would never fit.
//
// In TestFairCeiling of tests/cluster, with 2,500 units asked of 1,000 a second, no quiet client is denied, a client
// alone gets the whole rate, and the units of two greedy clients differ by 1.1%.

const (
	rootBits   = 30
	wholeBurst = 1 << (2 * rootBits) // the whole burst as a Given.Part

	// A denial has a wait of at least 1/restParts of the refill time, up to maxRest nanoseconds. The bucket saves
	// the units of that time, and other nodes can repeat the denial meanwhile. A longer rest would favor the
	// clients that ask the bucket's owner directly.
	restParts = 16
	maxRest   = 100_000_000
)

// Given is what a client was lately given from a fair bucket. It fades evenly to nothing within the time in which
// the whole burst refills, and each charge starts that time anew. The zero value is nothing.
// Only the bucket's owner knows it, so margins start at 0 after a restart or a change of the owner.
type Given struct {
	Part  int64 // of the burst, after the last charge; 2^60 is all of it, and the maximum
	Until int64 // when it has faded, in Unix nanoseconds
}

// Plus returns g after a charge of units to a bucket that had used units in use. Negative units were returned.
func (g Given) Plus(spec Spec, now, used, units int64) Given {
	part := spec.partOf(max(units, -units))
	if units < 0 {
		part = -part
	}
	part += g.partAt(&spec, now, used)
	return Given{Part: min(max(part, 0), wholeBurst), Until: addSat(now, spec.refillTime())}
}

// partOf returns units >= 0 as a Given.Part.
func (s *Spec) partOf(units int64) int64 {
	return product(min(units, s.Burst), wholeBurst).ceilQuo(s.Burst)
}

// partAt returns what is left of g.Part at now, when the bucket has used units in use.
func (g Given) partAt(spec *Spec, now, used int64) int64 {
	if now >= g.Until {
		return 0
	}
	fading := spec.refillTime()
	part, _ := product(g.Part, min(g.Until-now, fading)).quoRem(fading)
	return min(part, spec.partOf(used))
}

// margin returns the units that a request of g's client must leave in the bucket, at most half of the burst.
func (g Given) margin(spec *Spec, now, used int64) int64 {
	units, _ := product(spec.Burst, squareRoot(g.partAt(spec, now, used))).quoRem(2 << rootBits)
	return units
}

// refillTime returns the nanoseconds in which an empty token bucket becomes full.
func (s *Spec) refillTime() int64 { return product(s.Burst, s.Window).ceilQuo(s.Limit) }

// squareRoot returns the root of n >= 0, rounded down.
func squareRoot(n int64) int64 {
	root := int64(1) << ((bits.Len64(uint64(n)) + 1) / 2) // not too low, so Newton's method descends
	for root*root > n {
		root = (root + n/root) / 2
	}
	return root
}

// UsedSince is Used for a bucket that DecideSince converts from stored to spec.
func UsedSince(stored, spec Spec, b *Bucket, charged, now int64) int64 {
	return Used(spec, new(rebased(stored, spec, *b, charged, now)), now)
}

// PeekFair is a peek of DecideSince at a token bucket, for a new request with a cost above 0. given belongs to the
// request's client. Remaining is the highest cost that the client's next request may have.
// AtMost grants as many units as requests for one unit each would get.
func PeekFair(stored, spec Spec, b *Bucket, charged, now int64, req Request, given Given) Decision {
	req = Request{Cost: req.Cost, AtMost: req.AtMost, Peek: true}
	peek := func(at, margin int64) (d Decision) {
		smaller := spec
		smaller.Burst -= margin
		d.Make(&stored, &smaller, b, charged, at, &req)
		d.Limit = spec.Burst
		return d
	}
	used := UsedSince(stored, spec, b, charged, now)
	margin := given.margin(&spec, now, used)
	d := peek(now, margin)
	marginAfter := func(units int64) int64 { return given.Plus(spec, now, used, units).margin(&spec, now, used+units) }
	if req.AtMost && d.Allowed > 0 {
		free := d.Allowed + d.Remaining + margin
		req.Cost = int64(sort.Search(int(d.Allowed), func(n int) bool { return free-int64(n) <= marginAfter(int64(n)) }))
		d = peek(now, margin)
	}
	if d.Allowed > 0 {
		d.Remaining = max(d.Remaining+margin-marginAfter(req.Cost), 0)
		return d
	}
	if d.WaitMS == never {
		if req.Cost > spec.Burst {
			return d
		}
		d.WaitMS = max(peek(now, 0).WaitMS, toMS(given.Until-now)) // the cost fits only beside a smaller margin
	}
	// That wait is enough, but the margin fades meanwhile.
	rest := max(toMS(min(spec.refillTime()/restParts, maxRest)), 1)
	beyondRest := sort.Search(int(max(d.WaitMS-rest, 0)), func(moreMS int) bool {
		at := addSat(now, (rest+int64(moreMS))*1_000_000)
		return peek(at, given.margin(&spec, at, UsedSince(stored, spec, b, charged, at))).Allowed > 0
	})
	d.WaitMS = rest + int64(beyondRest)
	d.ResetMS = max(d.ResetMS, d.WaitMS)
	return d
}
