package state

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestCorrectedPolicy(t *testing.T) {
	for _, test := range []struct {
		name    string
		buckets int
		lossAt  int64 // 0 if no data is lost
		allowed int64 // the first time at which all three units are available
	}{
		{"one bucket", 1, 0, start + second},
		{"two buckets", 2, 0, start + second},
		{"a data loss counts as a charge", 1, start + 60*second, start + 61*second},
	} {
		t.Run(test.name, func(t *testing.T) {
			s, err := New(Config{Hash: testHash, Rand: testRand(1)})
			if err != nil {
				t.Fatal(err)
			}
			expect := func(want bool, window, now int64) {
				t.Helper()
				spec := limit.Spec{Limit: 3, Window: window, Burst: 3}
				asks := []Ask{{Key: []byte("a"), Spec: spec, Strict: true}, {Key: []byte("b"), Spec: spec}}[:test.buckets]
				out := make([]limit.Decision, len(asks))
				if got, err := s.DecideAll(asks, limit.Request{Cost: 3}, now, out); err != nil || got != want {
					t.Fatalf("after %d ns: got %+v, %v; want allowed = %v", now-start, out, err, want)
				}
			}
			expect(true, day, start)
			s.Lose(0, test.lossAt)
			expect(false, second, test.allowed-1000)
			expect(true, second, test.allowed)
			expect(false, second, test.allowed)
		})
	}
}

func TestEntryKeepsChargeTime(t *testing.T) {
	b := limit.Bucket{A: -1, B: limit.MaxUnits}
	for _, at := range []int64{0, start, start + 123_456_789, 1<<60 - 1, 1 << 60} {
		var s slab
		e := s.allocate(nil)
		e.setCharged(at)
		s.put(e, &b)
		for _, later := range []int64{0, 1, second, 31 * 365 * day, -second, -4 * 365 * day} {
			if got := e.charged(at + later); got != at&^15 || s.bucket(e) != b {
				t.Errorf("charged at %d, read %d ns later: got %d and %+v", at, later, got, s.bucket(e))
			}
		}
	}
}
