package date

import (
	"testing"
	"time"
)

const day = 24 * time.Hour

func TestCompare(t *testing.T) {
	for _, test := range []struct {
		others   []time.Duration
		quorum   int
		outvoted bool
		notable  time.Duration
	}{
		{nil, 1, false, 0},
		{nil, 2, false, 0}, // older peers send no date
		{[]time.Duration{day}, 2, false, day},
		{[]time.Duration{day, day}, 2, true, day},
		{[]time.Duration{-day, -day - time.Minute}, 2, true, -day},
		{[]time.Duration{time.Second, day}, 2, false, 0},
		{[]time.Duration{time.Hour, time.Hour}, 2, false, time.Hour},
		{[]time.Duration{time.Hour, 2 * time.Hour}, 2, false, 2 * time.Hour},
		{[]time.Duration{day, 2 * day}, 2, false, 2 * day},
		{[]time.Duration{0, day, day}, 3, false, day},
		{[]time.Duration{0, day, day, day}, 3, true, day},
	} {
		var readings []Reading
		for _, offset := range test.others {
			readings = append(readings, Reading{Offset: offset})
		}
		if got := Compare(readings, test.quorum); got.Outvoted() != test.outvoted || got.Notable != test.notable {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}

func TestCorrection(t *testing.T) {
	for name, test := range map[string]struct {
		peers       Comparison
		files, want time.Duration
	}{
		"a long downtime":            {Comparison{}, -day, 0},
		"minutes before the files":   {Comparison{}, time.Minute, 0},
		"far before the files":       {Comparison{}, day, day},
		"all start before the files": {Comparison{HasMajority: true}, day, day},
		"the files are wrong":        {Comparison{Confirmed: true}, day, 0},
		"a peer fits the files":      {Comparison{Earliest: -day}, -2 * day, -day},
		"a peer is before the files": {Comparison{Earliest: -day}, -time.Minute, 0},
		"the peer is outvoted":       {Comparison{Earliest: -day, HasMajority: true}, -2 * day, 0},
	} {
		c := NewClock(func() time.Time { return time.Unix(1e9, 0) }, nil)
		c.EndComparison(test.peers)
		if got := c.Correction(c.Now() + int64(test.files)); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestOffsetIgnoresTheDelay(t *testing.T) {
	for other, want := range map[int64]time.Duration{7: -3, 10: 0, 15: 0, 20: 0, 24: 4} {
		if got := Offset(10, other, 20); got != want {
			t.Errorf("%d: got %d, want %d", other, got, want)
		}
	}
}
