package account

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A sliding window still counts a part of its units during the next one, so it needs a base for that long.
func TestCopyReturnsInTheSecondSlidingWindow(t *testing.T) {
	const day = policy.QuotaWindow
	spec := limit.Spec{Algorithm: limit.SlidingWindow, Limit: 1000, Burst: 1000, Window: day}
	failed, now := 10*day, 11*day+day/2
	withUnits := func(units, at int64) *Count {
		c := &Count{Spec: spec}
		limit.Count(spec, &c.Bucket, at, units)
		return c
	}
	a := New(Facts{Now: now, Gaps: Gaps{Versions: []uint64{2}, Since: failed}}, []byte("k"), Plain)
	a.Add(withUnits(30, now))
	a.Merge(withUnits(100, failed), 1)
	if got := a.Current.used(now); got != 80 {
		t.Errorf("%d units are used, want 30 and half of 100", got)
	}
}
