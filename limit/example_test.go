package limit_test

import (
	"fmt"

	"github.com/rlserver/rlserver/limit"
)

// These are the requests of the package comment.
func Example() {
	const ms = 1_000_000
	spec, _ := limit.DefaultBounds().Spec(limit.TokenBucket, 5, 1000*ms, 3)
	var bucket limit.Bucket
	ask := func(now, cost int64) {
		d, _ := limit.Decide(spec, spec, &bucket, now*ms, limit.Request{Cost: cost})
		fmt.Printf("full at %d ms: allowed %d, remaining %d, wait %d ms\n", bucket.A/ms, d.Allowed, d.Remaining, d.WaitMS)
	}
	ask(0, 2)
	ask(100, 1)
	ask(100, 1)
	ask(200, 1)
	earlier := bucket
	ask(5000, 1)

	larger, _ := limit.DefaultBounds().Spec(limit.TokenBucket, 5, 1000*ms, 10)
	d, _ := limit.Decide(spec, larger, &earlier, 200*ms, limit.Request{Cost: 1})
	fmt.Println("with a capacity of 10: remaining", d.Remaining)
	// Output:
	// full at 400 ms: allowed 1, remaining 1, wait 0 ms
	// full at 600 ms: allowed 1, remaining 0, wait 0 ms
	// full at 600 ms: allowed 0, remaining 0, wait 100 ms
	// full at 800 ms: allowed 1, remaining 0, wait 0 ms
	// full at 5200 ms: allowed 1, remaining 2, wait 0 ms
	// with a capacity of 10: remaining 6
}

// A denial reports how long to wait and leaves the bucket unchanged.
func ExampleDecide_denied() {
	spec, _ := limit.DefaultBounds().Spec(limit.SlidingLog, 2, 60_000_000_000, 0)
	var bucket limit.Bucket
	for _, cost := range []int64{2, 1} {
		d, changed := limit.Decide(spec, spec, &bucket, 0, limit.Request{Cost: cost})
		fmt.Printf("%+v changed:%v\n", d, changed)
	}
	// Output:
	// {Allowed:1 Limit:2 Remaining:0 WaitMS:0 ResetMS:60000} changed:true
	// {Allowed:0 Limit:2 Remaining:0 WaitMS:60000 ResetMS:60000} changed:false
}

func ExampleBounds_Spec() {
	_, err := limit.DefaultBounds().Spec(limit.SlidingLog, 1_000_000, 60_000_000_000, 0)
	fmt.Println(err)
	// Output: limit must be at most 100000 with sliding-log, got 1000000: use sliding-window instead
}
