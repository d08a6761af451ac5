package stock

import (
	"testing"
	"time"
)

func TestBatch(t *testing.T) {
	for _, test := range []struct {
		used, available int64
		elapsed         time.Duration
		want            int64
	}{
		{used: 0, available: 1000, elapsed: Lifetime, want: 0},
		{used: 25, available: 1000, elapsed: Lifetime, want: 20},
		{used: 25, available: 150, elapsed: Lifetime, want: 15},
		{used: 100, available: 1000, elapsed: time.Second, want: 20},
		{used: 100, available: 1000, elapsed: time.Second + 1, want: 0},
		{used: 1, available: 1e6, elapsed: 0, want: 200},
	} {
		var s Stock
		s.Use(test.used)
		if got := s.Batch(test.available, test.elapsed); got != test.want {
			t.Errorf("%+v: got %d", test, got)
		}
	}
}

func TestUnitsBelongToTheirPeriod(t *testing.T) {
	var s Stock
	s.Begin(1)
	if !s.Add(1, 5, 2) || !s.Take(2, Lifetime) || s.Take(4, Lifetime) {
		t.Errorf("%+v: want 3 of 5 units left", s)
	}
	if s.Take(1, 1+Lifetime) || s.Add(1, 1, 1+Lifetime) {
		t.Error("expired units were taken or added")
	}
	if left := s.Begin(7); left != 3 || s.Add(1, 1, 7) || !s.Add(7, 4, 7) {
		t.Errorf("%d units were left, and the next period has %+v", left, s)
	}
	if old, own, again := s.Drain(1), s.Drain(7), s.Drain(7); old != 0 || own != 4 || again != 0 {
		t.Errorf("drained %d, %d and %d units, want 0, 4 and 0", old, own, again)
	}
}
