// Package disktime measures how long a node waits for its disk.
package disktime

import (
	"slices"
	"sync"
	"time"
)

const (
	// LookEvery is how often the owner of a Timer must call Waiting. A gap of more than pauseThreshold between
	// two such calls means that the process or its machine was suspended.
	LookEvery      = pauseThreshold / 2
	pauseThreshold = time.Second

	// remembered is how long a sync counts after its end.
	remembered = 10 * time.Second
	// sampleGap is the least time between the ends of two syncs that count. So all syncs that one stall has held up
	// count as one, and a busy second weighs little more than an idle one.
	sampleGap = 500 * time.Millisecond
)

// Timer times the calls to a disk. It is safe for concurrent use, and never waits for the disk.
type Timer struct {
	now func() time.Time

	mu       sync.Mutex
	calls    map[uint64]time.Time // when each call in progress began
	next     uint64
	lastLook time.Time // zero before the first
	lastSync time.Time // when the latest sample began
	samples  []sample  // the oldest first
}

type sample struct {
	ended time.Time
	took  time.Duration
}

// New returns a Timer that reads the monotonic clock now.
func New(now func() time.Time) *Timer { return &Timer{now: now, calls: map[uint64]time.Time{}} }

// Begin notes the start of a call. Pass to end how many syncs the call has made. With 0, it counts only while it runs.
func (t *Timer) Begin() (end func(syncs int)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next++
	id := t.next
	t.calls[id] = t.now()
	return func(syncs int) { t.end(id, syncs) }
}

func (t *Timer) end(id uint64, syncs int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	begun, now := t.calls[id], t.now()
	delete(t.calls, id)
	tooSoon := len(t.samples) > 0 && now.Sub(t.samples[len(t.samples)-1].ended) < sampleGap
	if syncs > 0 && !tooSoon {
		t.forget(now)
		t.lastSync = begun
		t.samples = append(t.samples, sample{now, now.Sub(begun) / time.Duration(syncs)})
	}
}

func (t *Timer) forget(now time.Time) {
	t.samples = slices.DeleteFunc(t.samples, func(s sample) bool { return now.Sub(s.ended) > remembered })
}

// Waiting returns how long the oldest call in progress has run. It starts again from 0 after the process was
// suspended, because the disk did not cause that delay.
func (t *Timer) Waiting() (longest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	suspended := !t.lastLook.IsZero() && now.Sub(t.lastLook) > pauseThreshold
	t.lastLook = now
	for id := range t.calls {
		if suspended {
			t.calls[id] = now
		}
		longest = max(longest, now.Sub(t.calls[id]))
	}
	return longest
}

// Usual returns the time that most syncs of the last ten seconds have reached. It is 0 unless there were two.
// If only one has ended, a call in progress is the second, so that very slow syncs are noticed in time.
func (t *Timer) Usual() time.Duration {
	waiting := t.Waiting()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forget(t.now())
	var times []time.Duration
	for _, s := range t.samples {
		times = append(times, s.took)
	}
	if len(times) < 2 {
		times = append(times, waiting)
	}
	if len(times) < 2 {
		return 0
	}
	slices.Sort(times)
	return times[(len(times)-1)/2]
}

// Slowest returns the longest of the syncs that count, or 0 if there is none.
func (t *Timer) Slowest() (longest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forget(t.now())
	for _, s := range t.samples {
		longest = max(longest, s.took)
	}
	return longest
}

// IdleFor reports whether no call is in progress, and no sync that counts has begun within d.
func (t *Timer) IdleFor(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.calls) == 0 && t.now().Sub(t.lastSync) >= d
}
