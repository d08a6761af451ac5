// Package limit implements the rate limiting algorithms. [Decide] decides a [Request] from a [Spec], a
// [Bucket] and a time that the caller passes in. Nothing here uses a clock, locks, I/O or floats.
//
// # An example
//
// A token bucket holds 3 units and gains 5 per second, so one unit returns every 200 ms. The bucket does
// not count its units. It stores only the time at which it will be full again, and each unit that a
// request takes moves that time 200 ms ahead. The zero Bucket was full long ago, so a new key needs no set-up.
//
//	time     cost  full at   decision
//	0 ms     2     400 ms    allowed, and 1 unit remains
//	100 ms   1     600 ms    allowed, and 0 remain
//	100 ms   1     600 ms    denied, with a wait of 100 ms
//	200 ms   1     800 ms    allowed, and 0 remain
//	5 s      1     5.2 s     allowed, and 2 remain
//
// After the second request, the bucket is 500 ms from full, so 2.5 units are in use. The half unit that is
// left does not suffice for the third request. Its other half returns in 100 ms, and that is the wait. A denial
// changes nothing, so the retry passes at exactly that time. No timer refills the bucket before the last
// request: a time in the past means full, and whoever stores the bucket may as well delete it.
//
// Decide takes two specs, because a limit can change between requests. The first is the one under which the
// bucket was last charged, which gives the stored numbers their meaning. The second one applies now. If the last
// request came at 200 ms with a capacity of 10, it would find the 3 units still in use, and leave 6.
//
// # Numbers and files
//
// Times are non-negative Unix nanoseconds. The clock may stop, jump or go back; going back never
// adds units to a bucket. Arithmetic is exact, in integers of up to 128 bits, and results that do
// not fit an int64 saturate.
//
// Each algorithm has its own file, a constant in limit.go and a line in the table in algorithm.go.
// decide.go holds the logic that all algorithms share, settle.go adds requests with an ID, and
// fair.go divides a token bucket among clients.
//
// Only the names that the root package and the manual show are part of the API.
package limit
