package replay

import (
	"maps"
	"slices"
	"time"
)

// This file has the counters whose memory must not grow with the lines.

const maxFrequent = 50_000

// frequent counts texts. With over maxFrequent different ones it forgets the rarer half, so that counts
// may be too low. Unlike the sketch of package topk, it is exact until then.
type frequent struct {
	counts map[string]*int64
	forgot bool
}

func (f *frequent) add(text []byte) {
	if n := f.counts[string(text)]; n != nil {
		*n++
		return
	}
	switch {
	case f.counts == nil:
		f.counts = map[string]*int64{}
	case len(f.counts) == maxFrequent:
		f.forgetRare()
	}
	f.counts[string(text)] = new(int64(1))
}

func (f *frequent) forgetRare() {
	all := make([]int64, 0, len(f.counts))
	for _, n := range f.counts {
		all = append(all, *n)
	}
	slices.Sort(all)
	maps.DeleteFunc(f.counts, func(_ string, n *int64) bool { return *n <= all[len(all)/2] })
	f.forgot = true
}

const maxSteps = 300

// stepSeconds has the lengths of a timeline's steps. Each is a multiple of the one before, and maxSteps of
// the last cover all times that a log may have.
var stepSeconds = [...]int64{1, 5, 15, 60, 300, 900, 3600, 6 * 3600, day, 7 * day, 28 * day, 364 * day}

const day = 24 * 3600

func stepAt(level int) int64 { return stepSeconds[level] * int64(time.Second) }

// timeline counts events in at most maxSteps steps of time.
type timeline struct {
	total  int64
	level  int             // an index of stepSeconds
	counts map[int64]int64 // by the number of the step since 1970
}

func (t *timeline) add(now int64) {
	if t.counts == nil {
		t.counts = map[int64]int64{}
	}
	t.total++
	t.counts[now/stepAt(t.level)]++
	for len(t.counts) > maxSteps {
		t.counts = t.at(t.level + 1)
		t.level++
	}
}

// at returns the counts in the steps of a level, which must not be below t.level.
func (t *timeline) at(level int) map[int64]int64 {
	counts := map[int64]int64{}
	for step, n := range t.counts {
		counts[step*stepAt(t.level)/stepAt(level)] += n
	}
	return counts
}
