// Package topk estimates which keys had the most requests and denials recently, in fixed memory.
package topk

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Kind selects the count by which keys are ranked.
type Kind uint8

// The counts by which a Table ranks keys.
const (
	Asked  Kind = iota // all requests, allowed or denied
	Denied             // requests that were denied
	topKinds
)

// Key is a key and its estimated number of requests.
type Key struct {
	Key   string
	Count int64
}

const (
	// MaxShards is the largest number of independently locked shards in a Table.
	MaxShards = 16

	// topGeneration is the length of a counting period. List adds the current and the previous
	// period.
	topGeneration = int64(time.Minute)

	// memory is the longest time for which a Table remembers a request, in nanoseconds.
	memory = 2 * topGeneration
)

// Table tracks the keys with the most requests and the most denials. Each shard uses 4 KB for
// counters and stores at most 128 keys: 32 (sketchListed) for each Kind and counting period. A Table
// is safe for concurrent use.
type Table struct {
	shards []topShard
}

type topShard struct {
	mu         sync.Mutex
	generation int64 // the current counting period, in minutes since the Unix epoch
	random     uint64
	current    [topKinds]*sketch
	last       [topKinds]*sketch
	_          [8]byte // pads the shard to a 64-byte CPU cache line
}

// New returns an empty Table. shards must be a power of two, and at most MaxShards.
func New(shards int, seed uint64) *Table {
	t := &Table{shards: make([]topShard, shards)}
	for i := range t.shards {
		sh := &t.shards[i]
		sh.random = seed + uint64(i) | 1<<63 // xorshift's state must not be 0
		for k := range topKinds {
			sh.current[k], sh.last[k] = new(sketch), new(sketch)
		}
	}
	return t
}

// Count records one request for key, which has hash h.
func (t *Table) Count(h uint64, key []byte, denied bool, now int64) {
	sh := t.shard(h)
	sh.mu.Lock()
	sh.rotate(now)
	random := sh.next()
	sh.current[Asked].add(h, key, 1, random)
	if denied {
		sh.current[Denied].add(h, key, 1, random)
	}
	sh.mu.Unlock()
}

// next returns a pseudo-random number from xorshift64 (Marsaglia, 2003).
func (sh *topShard) next() uint32 {
	x := sh.random
	x ^= x << 13
	x ^= x >> 7
	x ^= x << 17
	sh.random = x
	return uint32(x >> 32)
}

// rotate starts a new counting period of one minute (topGeneration), unless now is in the current or
// the previous one. If now is in the next period, it keeps the current counts in sh.last. After a
// larger jump, it clears all counts.
func (sh *topShard) rotate(now int64) {
	if age := now - sh.generation*topGeneration; age >= 0 && age < topGeneration {
		return
	}
	generation := now / topGeneration
	switch generation - sh.generation {
	case -1:
		// Keep the current counting period: a goroutine with a slightly later time already started
		// it.
		return
	case 1:
		sh.current, sh.last = sh.last, sh.current
	default:
		for _, s := range sh.last {
			s.clear()
		}
	}
	for _, s := range sh.current {
		s.clear()
	}
	sh.generation = generation
}

// List returns the n keys with the highest counts in descending order. Ties are sorted by key.
func (t *Table) List(kind Kind, n int, now int64) []Key {
	if kind >= topKinds || n <= 0 {
		return nil
	}
	var all []Key
	for i := range t.shards {
		all = t.shards[i].list(kind, now, all)
	}
	slices.SortFunc(all, func(a, b Key) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Key, b.Key))
	})
	return slices.Clone(all[:min(n, len(all))])
}

func (sh *topShard) list(kind Kind, now int64, all []Key) []Key {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.rotate(now)
	current, last := sh.current[kind], sh.last[kind]
	for _, k := range current.listed {
		all = append(all, Key{string(k.key), int64(current.frequency(k.hash)) + int64(last.frequency(k.hash))})
	}
	for _, k := range last.listed {
		if c := current.cell(k.hash); c != nil && c.count&listedBit != 0 {
			continue // already added from the current period's list
		}
		all = append(all, Key{string(k.key), int64(current.frequency(k.hash)) + int64(last.frequency(k.hash))})
	}
	return all
}

// Add records n requests of one kind for the key with hash h. It calls key, under a lock, only if the
// key is frequent enough to be stored.
func (t *Table) Add(kind Kind, h uint64, key func() []byte, n uint32, now int64) {
	sh := t.shard(h)
	sh.mu.Lock()
	sh.rotate(now)
	s := sh.current[kind]
	if c := s.count(h, n, sh.next()); c != nil {
		s.list(c, h, key())
	}
	sh.mu.Unlock()
}

func (t *Table) shard(h uint64) *topShard { return &t.shards[h&uint64(len(t.shards)-1)] }

// maxClaimAttempts limits CountDenied's attempts to get a sketch cell for a key, because each takes
// a few nanoseconds under the shard's lock.
const maxClaimAttempts = 1000

// CountDenied records n denied requests for key at once.
func (t *Table) CountDenied(h uint64, key []byte, n, now int64) {
	sh := t.shard(h)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.rotate(now)
	for _, kind := range []Kind{Asked, Denied} {
		s, left := sh.current[kind], n
		for tries := 0; left > 0 && tries < maxClaimAttempts && s.cell(h) == nil; tries++ {
			s.add(h, key, 1, sh.next())
			left--
		}
		if s.cell(h) != nil && left > 0 {
			s.add(h, key, uint32(min(left, listedBit-1)), sh.next())
		}
	}
}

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
// Table. The requests of a key without a tally are lost, so frequent keys lose the smallest fraction.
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
