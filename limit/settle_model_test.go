package limit_test

import (
	"math/big"
	"slices"
	"sort"

	"github.com/rlserver/rlserver/limit"
)

// ledger is a simple model of one bucket with request IDs, for one spec and a clock that never goes
// back. It keeps every charge with its time and its request, and finds waits by binary search.
// Amounts of type *big.Int are in 1/Window units.
type ledger struct {
	spec     limit.Spec
	now      int64
	charges  []*charge // oldest first
	requests map[uint64]*request
	uncapped bool // skips the slow check of Spec.MaxUsed
}

type charge struct {
	by        *request // the request that made the charge; nil if it had no ID
	at, units int64
	left      *big.Int // token-bucket: the amount that has not been refilled
}

type request struct {
	lastCall, cost int64
	reply          *limit.Decision // the reply to the call that ended the request; nil until then
}

func times(x, y int64) *big.Int { return new(big.Int).Mul(big.NewInt(x), big.NewInt(y)) }

// drain subtracts the smaller of x and y from both.
func drain(x, y *big.Int) {
	if x.Cmp(y) > 0 {
		x, y = y, x
	}
	y.Sub(y, x)
	x.SetInt64(0)
}

func (m *ledger) advance(ns int64) {
	m.now += ns
	refill := times(ns, m.spec.Limit)
	for _, c := range m.charges {
		drain(c.left, refill)
	}
	m.charges = slices.DeleteFunc(m.charges, func(c *charge) bool { return m.occupied(c, m.now).Sign() == 0 })
}

func (m *ledger) windowEnd(at int64) int64 {
	if m.spec.Calendar != nil {
		_, end := m.spec.Calendar.Window(at)
		return end
	}
	return (at/m.spec.Window + 1) * m.spec.Window
}

// occupied returns the part of charge c that has not been refilled at the given time, in 1/Window
// units. For a token bucket, it ignores at and uses m.now.
func (m *ledger) occupied(c *charge, at int64) *big.Int {
	w, end := m.spec.Window, m.windowEnd(c.at)
	switch m.spec.Algorithm {
	case limit.TokenBucket, limit.LeakyBucket:
		return c.left
	case limit.SlidingWindow:
		return times(c.units, min(max(end+w-at, 0), w))
	case limit.SlidingLog, limit.Concurrency:
		end = c.at + w
	case limit.FixedWindow:
	}
	if at >= end {
		return new(big.Int)
	}
	return times(c.units, w)
}

// used returns the used units after the given nanoseconds, rounded up.
func (m *ledger) used(after int64) int64 {
	sum := new(big.Int)
	for _, c := range m.charges {
		sum.Add(sum, m.occupied(c, m.now+after))
	}
	if m.spec.Algorithm == limit.TokenBucket {
		drain(sum, times(after, m.spec.Limit))
	}
	return sum.Add(sum, big.NewInt(m.spec.Window-1)).Div(sum, big.NewInt(m.spec.Window)).Int64()
}

func (m *ledger) waitMS(maxUsed int64) int64 {
	longest := 2 * m.spec.Window
	if m.spec.Algorithm == limit.TokenBucket {
		longest = 73_000 * day
	}
	return int64(sort.Search(int(longest/ms+2), func(n int) bool { return m.used(int64(n)*ms) <= maxUsed }))
}

func (m *ledger) free() int64 { return max(m.spec.Burst-m.used(0), 0) }

func (m *ledger) state(r *request) limit.IDState {
	ttl, endedTTL := int64(10*minute), int64(10*second)
	if m.spec.Algorithm == limit.Concurrency {
		ttl = m.spec.Window
	} else {
		window := min(m.spec.Window, day)
		ttl, endedTTL = max(ttl, window), max(endedTTL, window)
	}
	switch {
	case r != nil && r.reply != nil && m.now < r.lastCall+endedTTL:
		return limit.IDEnded
	case r != nil && r.reply == nil && m.now < r.lastCall+ttl:
		return limit.IDInFlight
	}
	return limit.IDUnknown
}

func (m *ledger) add(by *request, units int64) {
	if units > 0 {
		m.charges = append(m.charges, &charge{by, m.now, units, times(units, m.spec.Window)})
	}
}

// remove takes n units out of the matching charges, newest first.
func (m *ledger) remove(n int64, match func(*charge) bool) {
	for _, c := range slices.Backward(m.charges) {
		if units := min(n, c.units); match(c) {
			c.units, n = c.units-units, n-units
			drain(c.left, times(units, m.spec.Window))
		}
	}
}

// apply records an allowed call.
func (m *ledger) apply(req limit.Request) {
	if req.ID == 0 {
		m.add(nil, req.Cost)
		return
	}
	if m.state(m.requests[req.ID]) == limit.IDUnknown {
		m.requests[req.ID] = new(request)
	}
	r, cost := m.requests[req.ID], req.Cost
	own := func(c *charge) bool { return c.by == r }
	switch {
	case m.spec.Algorithm == limit.Concurrency:
		m.remove(r.cost, own)
		if !req.End {
			m.add(r, cost)
		}
	case cost < r.cost:
		m.remove(r.cost-cost, own)
	default:
		if !m.uncapped {
			cost = min(cost, r.cost+m.spec.MaxUsed()-m.used(0))
		}
		m.add(r, cost-r.cost)
	}
	r.lastCall, r.cost = m.now, cost
	if req.End {
		r.reply = new(m.reply(1, 0))
	}
}

func (m *ledger) cancel(id uint64) {
	if m.state(m.requests[id]) == limit.IDInFlight {
		m.apply(limit.Request{ID: id})
		delete(m.requests, id)
	}
}

func (m *ledger) reply(allowed, waitMS int64) limit.Decision {
	return limit.Decision{Allowed: allowed, Limit: m.spec.Burst, Remaining: m.free(), WaitMS: waitMS, ResetMS: m.waitMS(0)}
}

func (m *ledger) decide(req limit.Request) limit.Decision {
	r := m.requests[req.ID]
	switch state := m.state(r); {
	case state == limit.IDEnded:
		return *r.reply
	case state == limit.IDInFlight && req.AtMost:
		req.Cost = min(req.Cost, r.cost)
	case state == limit.IDInFlight || req.End || req.Cost <= m.free():
	case req.AtMost && m.free() > 0:
		req.Cost = m.free()
	case req.AtMost:
		return m.reply(0, m.waitMS(m.spec.Burst-1))
	case req.Cost > m.spec.Burst:
		return m.reply(0, -1)
	default:
		return m.reply(0, m.waitMS(m.spec.Burst-req.Cost))
	}
	m.apply(req)
	if req.AtMost {
		return m.reply(req.Cost, 0)
	}
	return m.reply(1, 0)
}
