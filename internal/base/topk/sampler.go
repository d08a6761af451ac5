package topk

import (
	"math"
	"sync/atomic"
)

const (
	// In each period of 2^periodBits ns (about a second), the first exactPerPeriod requests go to the
	// Table. Of further ones, one in sampleEvery does.
	periodBits     = 30
	exactPerPeriod = 1 << 14
	sampleEvery    = 64

	tallyCount = 1 << 12
	tallyBits  = 16 // of a tally's count; its other bits identify a key and a counting period
	maxTally   = 1<<tallyBits - 1
)

// Sampler keeps most requests of a busy Table from its locks, without inventing any. A key in the sample
// takes a tally, which counts the key's requests until the next one in the sample carries them to the
// Table. The requests of a key without a tally are lost, so frequent keys lose the smallest share.
//
// The zero value is ready, and safe for concurrent use.
type Sampler struct {
	busyIn atomic.Int64 // the last period that had exactPerPeriod requests
	period atomic.Int64 // the period of the last request that was counted exactly
	exact  atomic.Int64 // the requests that were counted exactly in that period

	tallies [tallyCount]atomic.Uint64
}

// Count counts a request for the key with hash h, and returns how many requests of that key the caller
// must add to the Table. serial numbers the caller's requests.
func (s *Sampler) Count(h, serial uint64, now int64) uint32 {
	tally := &s.tallies[h%tallyCount]
	empty := (h>>tallyBits + uint64(now)/uint64(topGeneration)) << tallyBits
	switch period := now >> periodBits; {
	case s.busyIn.Load() != period:
		s.countExact(period)
	case !inSample(serial):
		for {
			if old := tally.Load(); old^empty >= maxTally || tally.CompareAndSwap(old, old+1) {
				return 0
			}
		}
	}
	if waiting := tally.Swap(empty) ^ empty; waiting <= maxTally {
		return uint32(waiting) + 1
	}
	return 1
}

// inSample multiplies by the golden ratio, which spreads the sample evenly, also over keys that take turns.
func inSample(serial uint64) bool { return serial*0x9e3779b97f4a7c15 <= math.MaxUint64/sampleEvery }

func (s *Sampler) countExact(period int64) {
	if s.period.Load() != period && s.period.Swap(period) != period {
		s.exact.Store(0)
	}
	if s.exact.Add(1) >= exactPerPeriod {
		s.busyIn.Store(period)
	}
}

// Start keeps s from being Idle before its first request.
func (s *Sampler) Start(now int64) { s.period.Store(now >> periodBits) }

// Idle reports whether a Table has forgotten all requests that s has counted.
func (s *Sampler) Idle(now int64) bool { return now-(s.period.Load()+1)<<periodBits > memory }
