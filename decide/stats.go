package decide

import (
	"errors"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// lanes is the number of cache lines that a busy counter is spread over.
const lanes = 8

// Counter is a counter that many goroutines can increase with little contention.
type Counter [lanes]struct {
	n atomic.Uint64
	_ [56]byte // pads the lane to a cache line
}

// Add adds one to the shard of the counter that lane selects, and returns that shard's count. lane
// may be any number.
func (c *Counter) Add(lane uint64) uint64 { return c[lane%lanes].n.Add(1) }

// Load returns the sum of all lanes.
func (c *Counter) Load() (sum uint64) {
	for i := range c {
		sum += c[i].n.Load()
	}
	return sum
}

// Reset sets the counter to zero.
func (c *Counter) Reset() {
	for i := range c {
		c[i].n.Store(0)
	}
}

// UnitFate says what became of units that a fallback allowed. Each unit has exactly one in the end.
type UnitFate int

// The values of UnitFate.
const (
	UnitsCharged  UnitFate = iota // the owner has added them
	UnitsDropped                  // there was no memory for them, or the node stopped
	UnitsReserved                 // their request has an ID, whose next call charges them
	UnitsUnknown                  // the owner may have charged them
	UnitsWaived                   // they have refilled, their window is over, they exceed the capacity, or a reset followed
	unitFates
)

// String returns the label of the fate in the metrics.
func (f UnitFate) String() string {
	return [unitFates]string{"charged", "dropped", "reserved", "unknown", "waived"}[f]
}

// GiveBackFate says what became of units that an owner has charged, or may have, although their client did not get them.
type GiveBackFate int

// The values of GiveBackFate.
const (
	GiveBackExpired  GiveBackFate = iota // they were about to refill, or their window to end
	GiveBackLost                         // they could not be returned
	GiveBackReturned                     // the owner has taken them back
	GiveBackUnknown                      // the charge or the give-back got no reply
	giveBackFates
)

// String returns the label of the fate in the metrics.
func (f GiveBackFate) String() string {
	return [giveBackFates]string{"expired", "lost", "returned", "unknown"}[f]
}

// StockUnits counts the units of stocks. Those that are neither used nor returned are in a stock, or stay charged.
type StockUnits struct{ Prefetched, Used, Returned uint64 }

// Stats holds the counts since the start of an Engine.
type Stats struct {
	// Allowed and Denied count decisions by algorithm, without peeks and cost 0. Blocks and
	// exemptions count under the default algorithm.
	Allowed, Denied [limit.MaxAlgorithm + 1]uint64

	CachedDenials   uint64
	Fallbacks       [policy.OnErrorError + 1]uint64 // by mode
	FallbackUnits   [unitFates]uint64               // by UnitFate
	GiveBackUnits   [giveBackFates]uint64           // by GiveBackFate
	Stocks          StockUnits
	UnknownOutcomes uint64 // requests that may have been charged
	LostGiveBacks   uint64 // buckets that may stay charged for a denied request
	KeysTooLong     uint64 // requests over Config.MaxKey
	LogsTooLarge    uint64 // requests over Config.Bounds.MaxLog
}

// Decisions returns the sums of Allowed and Denied over all algorithms.
func (s Stats) Decisions() (allowed, denied uint64) {
	for a := range s.Allowed {
		allowed += s.Allowed[a]
		denied += s.Denied[a]
	}
	return allowed, denied
}

type counters struct {
	decisions [lanes]struct {
		allowed, denied [limit.MaxAlgorithm + 1]atomic.Uint64
		_               [48]byte // pads the lane to two cache lines
	}
	cachedDenials Counter
	fallbackUnits [unitFates]atomic.Uint64
	giveBackUnits [giveBackFates]atomic.Uint64
	stocks        struct{ prefetched, used, returned atomic.Uint64 }
	fallbacks     [policy.OnErrorError + 1]atomic.Uint64

	unknownOutcomes, lostGiveBacks, keysTooLong, logsTooLarge atomic.Uint64
}

func (c *counters) countDecision(lane uint64, algorithm limit.Algorithm, allowed bool) {
	if l := &c.decisions[lane%lanes]; allowed {
		l.allowed[algorithm].Add(1)
	} else {
		l.denied[algorithm].Add(1)
	}
}

func (c *counters) countGiveBack(fate GiveBackFate, units int64) {
	c.giveBackUnits[fate].Add(uint64(units))
	if fate != GiveBackReturned {
		c.lostGiveBacks.Add(1)
	}
}

// CountError updates the statistics if err reports a key or a sliding log above its configured
// maximum. It ignores other errors.
func (e *Engine) CountError(err error) {
	switch {
	case errors.Is(err, errKeyTooLong):
		e.counters.keysTooLong.Add(1)
	case errors.Is(err, errLogTooLarge):
		e.counters.logsTooLarge.Add(1)
	}
}

// Stats returns the current counts.
func (e *Engine) Stats() Stats {
	c := &e.counters
	s := Stats{
		CachedDenials: c.cachedDenials.Load(), UnknownOutcomes: c.unknownOutcomes.Load(), LostGiveBacks: c.lostGiveBacks.Load(),
		KeysTooLong: c.keysTooLong.Load(), LogsTooLarge: c.logsTooLarge.Load(),
		Stocks: StockUnits{Prefetched: c.stocks.prefetched.Load(), Used: c.stocks.used.Load(), Returned: c.stocks.returned.Load()},
	}
	for lane := range c.decisions {
		for a := range limit.MaxAlgorithm + 1 {
			s.Allowed[a] += c.decisions[lane].allowed[a].Load()
			s.Denied[a] += c.decisions[lane].denied[a].Load()
		}
	}
	for fate := range s.FallbackUnits {
		s.FallbackUnits[fate] = c.fallbackUnits[fate].Load()
	}
	for fate := range s.GiveBackUnits {
		s.GiveBackUnits[fate] = c.giveBackUnits[fate].Load()
	}
	for mode := range s.Fallbacks {
		s.Fallbacks[mode] = c.fallbacks[mode].Load()
	}
	return s
}
