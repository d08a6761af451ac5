package calendar

import (
	"math"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestWindows(t *testing.T) {
	for _, test := range []struct{ name, calendar, starts string }{
		{"short months", "1mo 2026-01-31 UTC", "2026-01-31T00:00Z 2026-02-28T00:00Z 2026-03-31T00:00Z 2026-04-30T00:00Z"},
		{"leap year before the anchor", "1mo 2026-01-31T09:00 UTC", "2023-12-31T09:00Z 2024-01-31T09:00Z 2024-02-29T09:00Z 2024-03-31T09:00Z"},
		{"anchor on a leap day", "1y 2024-02-29 UTC", "2027-02-28T00:00Z 2028-02-29T00:00Z 2029-02-28T00:00Z"},
		{"no leap day in 2100", "1y 2024-02-29 UTC", "2099-02-28T00:00Z 2100-02-28T00:00Z"},
		{"five months", "5mo 2026-01-01 Europe/Berlin", "2025-08-01T00:00+02:00 2026-01-01T00:00+01:00 2026-06-01T00:00+02:00"},
		{"23 hours", "1d 2024-01-01 Europe/Berlin", "2026-03-29T00:00+01:00 2026-03-30T00:00+02:00"},
		{"25 hours", "1d 2024-01-01 Europe/Berlin", "2026-10-25T00:00+02:00 2026-10-26T00:00+01:00"},
		{"skipped anchor", "1d 2026-03-29T02:30 Europe/Berlin", "2026-03-28T02:30+01:00 2026-03-29T03:00+02:00 2026-03-30T02:30+02:00"},
		{"repeated anchor", "1d 2026-10-25T02:30 Europe/Berlin", "2026-10-24T02:30+02:00 2026-10-25T02:30+02:00 2026-10-26T02:30+01:00"},
		{"repeated anchor in the west", "1mo 2026-11-01T01:30 America/New_York", "2026-11-01T01:30-04:00 2026-12-01T01:30-05:00"},
		{"skipped midnight", "1d 2024-01-01 America/Sao_Paulo", "2018-11-03T00:00-03:00 2018-11-04T01:00-02:00 2018-11-05T00:00-02:00"},
		{"skipped day", "1d 2024-01-01 Pacific/Apia", "2011-12-29T00:00-10:00 2011-12-31T00:00+14:00 2012-01-01T00:00+14:00"},
		{"weeks", "7d 2024-01-01 America/New_York", "2026-03-02T00:00-05:00 2026-03-09T00:00-04:00"},
		{"half-hour zone", "6h 2024-01-01 Asia/Kolkata", "2026-05-01T18:00+05:30 2026-05-02T00:00+05:30"},
		{"quarter-hour zone", "1h 2024-01-01 Asia/Kathmandu", "2026-05-01T18:00+05:45 2026-05-01T19:00+05:45"},
		{"half-hour saving", "1h 2024-01-01 Australia/Lord_Howe", "2026-04-05T01:00+11:00 2026-04-05T02:00+10:30 2026-04-05T03:00+10:30"},
		{"shifts", "8h 2026-01-01T06:00 Europe/Berlin", "2026-10-24T22:00+02:00 2026-10-25T06:00+01:00 2026-10-25T14:00+01:00"},
		{"repeated hour", "1h 2024-01-01 Europe/Berlin", "2026-10-25T02:00+02:00 2026-10-25T02:00+01:00 2026-10-25T03:00+01:00"},
		{"repeated minutes", "1m 2024-01-01 Europe/Berlin", "2026-10-25T02:59+02:00 2026-10-25T02:00+01:00 2026-10-25T02:01+01:00"},
		{"hours from a skipped anchor", "1h 2026-03-29T02:30 Europe/Berlin", "2026-03-29T01:30+01:00 2026-03-29T03:30+02:00 2026-03-29T04:30+02:00"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := mustParse(t, test.calendar)
			var starts []int64
			for text := range strings.FieldsSeq(test.starts) {
				at, err := time.Parse("2006-01-02T15:04Z07:00", text)
				if err != nil {
					t.Fatal(err)
				}
				starts = append(starts, at.UnixNano())
			}
			for i, wantEnd := range starts[1:] {
				for _, now := range []int64{starts[i], wantEnd - 1} {
					c.Window(0) // evict the cached window, so that the next call calculates it
					if start, end := c.Window(now); start != starts[i] || end != wantEnd {
						t.Errorf("window %d is %v to %v", i, time.Unix(0, start).UTC(), time.Unix(0, end).UTC())
					}
				}
			}
		})
	}
}

// Every time is in exactly one window, and each window begins where the previous one ends.
func TestWindowsTileTime(t *testing.T) {
	periods := rapid.OneOf(
		rapid.SampledFrom(strings.Fields("1ms 7s 1m 45m 1h 61m 90m 2h 7h 12h 1d 36h 7d 366d")),
		rapid.Map(rapid.IntRange(1, MaxMonths), func(n int) string { return Months(n).String() }),
	)
	seconds := rapid.Int64Range(0, 100*365*86400)
	zones := rapid.SampledFrom(strings.Fields(zoneNames))
	rapid.Check(t, func(t *rapid.T) {
		zone, err := time.LoadLocation(zones.Draw(t, "zone"))
		if err != nil {
			t.Fatal(err)
		}
		period, _ := ParsePeriod(periods.Draw(t, "period"))
		s := newSchedule(period, time.Unix(seconds.Draw(t, "anchor"), 0).UTC(), zone)

		// Begin shortly before the zone's clocks change.
		at := time.Date(rapid.IntRange(1975, 2060).Draw(t, "year"), time.Month(rapid.IntRange(1, 12).Draw(t, "month")), 1, 0, 0, 0, 0, zone)
		if _, change := at.ZoneBounds(); !change.IsZero() {
			at = change
		}
		_, next := s.window(at.UnixNano() - 3*period.Length)
		for range 6 {
			start, end := s.window(next)
			if start != next || end <= start || end-start > period.Length+int64(24*time.Hour) {
				t.Fatalf("the window after %d is %d to %d", next, start, end)
			}
			for _, now := range []int64{end - 1, rapid.Int64Range(start, end-1).Draw(t, "now")} {
				s.last.Store(nil)
				if from, to := s.window(now); from != start || to != end {
					t.Fatalf("%d is in the windows %d to %d and %d to %d", now, start, end, from, to)
				}
			}
			next = end
		}
	})
}

func TestWindowsAtTheEndsOfTime(t *testing.T) {
	for _, text := range []string{"1ms 2199-12-31 Pacific/Apia", "1y 1970-01-01 America/Adak", "366d 2199-12-31 Asia/Tokyo"} {
		for _, now := range []int64{math.MinInt64, -1, 0, math.MaxInt64 - 1} {
			if start, end := mustParse(t, text).Window(now); start > now || end <= now {
				t.Errorf("%s: the window of %d is %d to %d", text, now, start, end)
			}
		}
	}
}
