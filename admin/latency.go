package admin

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// latencyLanes is the number of shards of a Latency. Sharding keeps CPU cores from contending for
// one cache line.
const latencyLanes = 8

// latencyBuckets is the number of histogram buckets. The last bucket has no upper bound.
const latencyBuckets = 16

// latencyBounds returns the upper bounds of the histogram buckets. They are chosen to show slow
// outliers: a decision takes about a microsecond, and a deep pipeline a few hundred.
func latencyBounds() [latencyBuckets - 1]time.Duration {
	return [...]time.Duration{
		10 * time.Microsecond, 25 * time.Microsecond, 50 * time.Microsecond,
		100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
		1 * time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
		10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
		100 * time.Millisecond, 250 * time.Millisecond, 1 * time.Second,
	}
}

// Latency is a histogram of decision times. It is safe for concurrent use, and the zero value is
// ready to use.
type Latency struct {
	lanes [latencyLanes]struct {
		nanos   atomic.Uint64 // sum of all observed times
		buckets [latencyBuckets]atomic.Uint64
		_       [56]byte // pads a shard to 192 bytes, so that shards share no cache line
	}
}

// Observe records n decisions that took nanos nanoseconds each. lane selects a shard and can be any
// number that differs between callers, such as a connection ID.
func (l *Latency) Observe(lane int64, nanos int64, n int) {
	if n <= 0 {
		return
	}
	nanos = max(nanos, 0)
	shard := &l.lanes[uint64(lane)%latencyLanes]
	shard.nanos.Add(uint64(nanos) * uint64(n))
	shard.buckets[latencyBucket(time.Duration(nanos))].Add(uint64(n))
}

func latencyBucket(took time.Duration) int {
	for i, bound := range latencyBounds() {
		if took <= bound {
			return i
		}
	}
	return latencyBuckets - 1
}

// Histogram returns a copy of the current counts, summed over all shards.
func (l *Latency) Histogram() (h Histogram) {
	for i := range l.lanes {
		h.nanos += l.lanes[i].nanos.Load()
		for b := range h.buckets {
			h.buckets[b] += l.lanes[i].buckets[b].Load()
		}
	}
	return h
}

// Histogram is a copy of the counts of a Latency at one time.
type Histogram struct {
	nanos   uint64
	buckets [latencyBuckets]uint64 // observations per bucket, not cumulative
}

// count returns the number of observations.
func (h *Histogram) count() (n uint64) {
	for _, b := range h.buckets {
		n += b
	}
	return n
}

// seconds returns the sum of all observed times in seconds.
func (h *Histogram) seconds() float64 { return float64(h.nanos) / 1e9 }

// cumulative maps each bucket's upper bound, in seconds, to the number of observations at or below
// it.
func (h *Histogram) cumulative() map[float64]uint64 {
	sums := make(map[float64]uint64, latencyBuckets-1)
	sum := uint64(0)
	for i, bound := range latencyBounds() {
		sum += h.buckets[i]
		sums[bound.Seconds()] = sum
	}
	return sums
}

// since returns the observations that were added after the earlier copy was taken.
func (h Histogram) since(earlier *Histogram) Histogram {
	h.nanos -= earlier.nanos
	for i := range h.buckets {
		h.buckets[i] -= earlier.buckets[i]
	}
	return h
}

// quantile returns the lowest bucket bound that covers permille thousandths of the observations. It
// returns false if the histogram is empty or the quantile exceeds the highest bound.
func (h *Histogram) quantile(permille uint64) (time.Duration, bool) {
	want := (h.count()*permille + 999) / 1000
	if want == 0 {
		return 0, false
	}
	sum := uint64(0)
	for i, bound := range latencyBounds() {
		if sum += h.buckets[i]; sum >= want {
			return bound, true
		}
	}
	return 0, false
}

// latencyMarks is the number of readings that span a minute.
const latencyMarks = 61

// samples keeps this node's decision times of the last minute.
type samples struct {
	mu    sync.Mutex
	marks []Histogram // one for each second, oldest first
}

// keepHistory reads the node's statistics once per second until the server stops.
func (s *Server) keepHistory() {
	for {
		snapshot := s.cfg.Node.Snapshot()
		s.history.add(&snapshot.Latency)
		if !background.Sleep(s.ctx, background.UntilTick(time.Second)) {
			return
		}
	}
}

func (h *samples) add(latency *Histogram) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.marks = append(h.marks[max(len(h.marks)+1-latencyMarks, 0):], *latency)
}

// lastMinute returns what the histogram now has gained in the last minute.
func (h *samples) lastMinute(now *Histogram) Histogram {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.marks) == 0 {
		return Histogram{}
	}
	return now.since(&h.marks[0])
}
