package limit

import (
	"testing"

	"pgregory.net/rapid"
)

func TestStoredSpec(t *testing.T) {
	for _, test := range []struct {
		algorithm      Algorithm
		burst, overage int64
		valid          bool
	}{
		{FixedWindow, 10, 0, true},
		{FixedWindow, 15, 5, true},
		{FixedWindow, MaxUnits, MaxUnits - 10, true},
		{FixedWindow, MaxUnits + 1, 0, false},
		{FixedWindow, 9, 0, false},
		{SlidingWindow, 15, 0, false},
		{TokenBucket, 15, 0, true},
	} {
		spec, err := StoredSpec(test.algorithm, 10, MaxWindow, test.burst)
		if (err == nil) != test.valid || spec.Overage() != test.overage {
			t.Errorf("%+v: got %+v, %v", test, spec, err)
		}
	}
}

func TestOverageDecidesLikeAHigherLimit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		included, overage := rapid.Int64Range(1, 20).Draw(t, "limit"), rapid.Int64Range(UnlimitedOverage, 20).Draw(t, "overage")
		spec := Spec{Algorithm: FixedWindow, Limit: included, Window: 10 * second}.WithOverage(overage)
		plain := Spec{Algorithm: FixedWindow, Limit: included + overage, Burst: included + overage, Window: spec.Window}
		if overage == UnlimitedOverage {
			plain.Limit, plain.Burst = MaxUnits, MaxUnits
		}
		var a, b Bucket
		for now := int64(0); now < 40*second; now += second {
			req := Request{Cost: rapid.Int64Range(1, 30).Draw(t, "cost"), ID: rapid.Uint64Range(0, 3).Draw(t, "id")}
			req.End = req.ID != 0 && rapid.Bool().Draw(t, "end")
			req.AtMost = !req.End && rapid.Bool().Draw(t, "at most")
			got, _ := Decide(spec, spec, &a, now, req)
			if want, _ := Decide(plain, plain, &b, now, req); got != want {
				t.Fatalf("%+v: got %+v, want %+v", req, got, want)
			}
		}
	})
}
