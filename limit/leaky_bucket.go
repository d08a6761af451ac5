package limit

// leakyBucket treats the state of a token bucket as a queue that serves one unit every Window/Limit
// nanoseconds. The queue holds at most Burst units, including the one being served. For an allowed
// request, WaitMS is the time until its first unit is served.
//
// Bucket.A and Bucket.B encode the time at which the queue is empty; see gcra.go.
var leakyBucket = algorithm{
	name:      "leaky-bucket",
	queue:     true,
	used:      gcraUsed,
	waitFor:   gcraWaitFor,
	fullIn:    gcraFullIn,
	take:      gcraTake,
	release:   func(_ params, b counts, _, _, _ int64) counts { return b },
	add:       gcraAdd,
	giveBack:  queueGiveBack,
	withUsage: gcraWithUsage,
}
