package calendar

import (
	"runtime"
	"strings"
	"sync"
	"testing"
	"weak"

	"github.com/rlserver/rlserver/limit"
)

func mustParse(tb testing.TB, text string) *limit.Calendar {
	tb.Helper()
	c, err := Parse(text)
	if err != nil {
		tb.Fatal(err)
	}
	return c
}

func TestParseErrors(t *testing.T) {
	for want, texts := range map[string][]string{
		"at most 128 bytes":   {strings.Repeat("1", 129)},
		"a period, an anchor": {"", "1mo", "1mo  2026-01-01 UTC"},
		"period must":         {"0mo 2026-01-01 UTC", "13mo 2026-01-01 UTC", "2y 2026-01-01 UTC", "0s 2026-01-01 UTC", "367d 2026-01-01 UTC"},
		"anchor must":         {"1d 2026-02-29 UTC", "1d 1969-12-31 UTC", "1d 2200-01-01 UTC", "1d 2026-01-01T09:00Z UTC", "1d 2026-01-01T24:00 UTC"},
		"zone must":           {"1d 2026-01-01 ", "1d 2026-01-01 Local", "1d 2026-01-01 localtime", "1d 2026-01-01 Europe//Berlin", "1d 2026-01-01 +01:00"},
	} {
		for _, text := range texts {
			if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want %q", text, err, want)
			}
		}
	}
}

func TestEveryZoneLoads(t *testing.T) {
	for name := range strings.FieldsSeq(zoneNames) {
		mustParse(t, "31622399999ms 2026-01-31T09:00:01 "+name)
	}
}

func TestEqualCalendarsShareAPointer(t *testing.T) {
	texts := []string{"1y 2031-05-06 Asia/Tokyo", "12mo 2031-05-06T00:00 Asia/Tokyo", "1y 2031-05-06T00:00:00 Asia/Tokyo"}
	all := make([]*limit.Calendar, len(texts))
	var group sync.WaitGroup
	for i, text := range texts {
		group.Go(func() { all[i], _ = Parse(text) })
	}
	group.Wait()
	runtime.GC()
	// Simulate the late cleanup of a freed calendar with the same text. It must not remove the
	// calendar in use from the registry.
	shared.remove(texts[0])
	for i, c := range all {
		if c != mustParse(t, texts[0]) || c.Text != texts[0] {
			t.Errorf("%q gives another calendar: %v", texts[i], c)
		}
	}
}

func TestUnusedCalendarIsFreed(t *testing.T) {
	c := weak.Make(mustParse(t, "2mo 2032-01-01 UTC"))
	runtime.GC()
	if c.Value() != nil {
		t.Error("the calendar is still in memory")
	}
}

func TestRepeatedUseDoesNotAllocate(t *testing.T) {
	c := mustParse(t, "1mo 2026-01-31T09:00 Europe/Berlin")
	if n := testing.AllocsPerRun(100, func() { mustParse(t, c.Text).Window(1e18) }); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("1mo 2026-01-31T09:00 Europe/Berlin", int64(1e18))
	f.Add("1h30m 1970-01-01 UTC", int64(0))
	f.Fuzz(func(t *testing.T, text string, now int64) {
		c, err := Parse(text)
		if err != nil {
			return
		}
		if mustParse(t, c.Text) != c {
			t.Errorf("%q is not canonical", c.Text)
		}
		now = min(now, 1<<63-2)
		if start, end := c.Window(now); start > now || end <= now {
			t.Errorf("the window of %d is %d to %d", now, start, end)
		}
	})
}

func BenchmarkParse(b *testing.B) {
	c := mustParse(b, "1mo 2026-01-31T09:00 Europe/Berlin")
	for b.Loop() {
		_, _ = Parse(c.Text)
	}
}
