package denylog

import (
	"cmp"
	"slices"
	"time"
)

// KeptFor is the nanoseconds for which a run is kept after its last denial.
const KeptFor = int64(24 * time.Hour)

const (
	pause   = int64(5 * time.Minute) // without a denial, which ends a run
	maxRuns = 8                      // of one caller
)

// Cause says what denied a request.
type Cause struct {
	Policy   string // envoy:DOMAIN for the rules of a domain; empty for a key of RL.ALLOW
	Fallback bool   // an owner did not answer
}

// Run counts a caller's denials with one cause. Its times are Unix nanoseconds.
type Run struct {
	Cause

	First, Last int64
	Count       int64
}

func (r *Run) expired(now int64) bool { return now-r.Last > KeptFor }

// distance returns the time between two runs, which is negative if they overlap.
func (r *Run) distance(other *Run) int64 { return max(r.First-other.Last, other.First-r.Last) }

func (r *Run) join(other *Run) {
	r.First = min(r.First, other.First)
	r.Last = max(r.Last, other.Last)
	r.Count += other.Count
}

// extend adds r to a run that it continues, and reports whether there is one.
func extend(runs []Run, r *Run) bool {
	for i := len(runs) - 1; i >= 0; i-- {
		if runs[i].Cause == r.Cause && runs[i].distance(r) <= pause {
			runs[i].join(r)
			return true
		}
	}
	return false
}

// makeRoom returns fewer than maxRuns runs. If none has expired, it joins the two closest ones with the same
// cause, so that no count is lost. Only if all causes differ does it drop the run that ended first.
func makeRoom(runs []Run, now int64) []Run {
	runs = slices.DeleteFunc(runs, func(r Run) bool { return r.expired(now) })
	if len(runs) < maxRuns {
		return runs
	}
	slices.SortFunc(runs, func(a, b Run) int { return cmp.Compare(a.Last, b.Last) })
	var into *Run
	dropped := 0
	for i := range runs {
		for j := range i {
			closer := into == nil || runs[i].distance(&runs[j]) < into.distance(&runs[dropped])
			if runs[i].Cause == runs[j].Cause && closer {
				into, dropped = &runs[i], j
			}
		}
	}
	if into != nil {
		into.join(&runs[dropped])
	}
	return slices.Delete(runs, dropped, dropped+1)
}

// Merge joins the runs of several nodes, and puts the one with the latest denial first.
func Merge(runs []Run) (merged []Run) {
	for _, r := range slices.SortedFunc(slices.Values(runs), func(a, b Run) int { return cmp.Compare(a.First, b.First) }) {
		if !extend(merged, &r) {
			merged = append(merged, r)
		}
	}
	slices.SortFunc(merged, func(a, b Run) int {
		return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(a.Policy, b.Policy))
	})
	return merged
}
