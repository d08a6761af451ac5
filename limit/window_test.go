package limit_test

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

func TestParseWindow(t *testing.T) {
	const ms = 1_000_000
	for text, want := range map[string]int64{
		"1ms": ms, "1500ms": 1500 * ms, "1s": 1000 * ms, "60": 60_000 * ms, "5m": 300_000 * ms,
		"1h": 3_600_000 * ms, "1d": 86_400_000 * ms, "366d": limit.MaxWindow, "0": 0, "0s": 0, "9223372036": 9_223_372_036_000 * ms,
		"1h30m": 90 * minute, "1d12h": 36 * hour, "1.5d": 36 * hour, "1.5s": 1500 * ms, ".5": 500 * ms, "60.0": minute,
		"1w": 7 * day, "2w1d": 15 * day,
		"-1s": -second, "+1s": second, "01s": second, "1ns": 1, "1us": 1000, "1µs": 1000,
	} {
		if got, ok := limit.ParseWindow([]byte(text)); !ok || got != want {
			t.Errorf("%q is %d, %v; want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "s", "ms", "-", ".", ".s", "1h30", "1.2.3s", "1h-1m", "106751d1d", "1 s", " 1s", "1S", "1y", "1sms", "s1", "1W", "\x001s", "9223372036854775807d", "9223372037", "106752d", "99999999999999999999ms"} {
		if got, ok := limit.ParseWindow([]byte(text)); ok {
			t.Errorf("%q is %d; want it refused", text, got)
		}
	}
}

// FormatWindow picks the largest possible unit, and ParseWindow reads the result back.
func TestFormatWindow(t *testing.T) {
	for ns, want := range map[int64]string{1_000_000: "1ms", 1_500_000_000: "1500ms", 60_000_000_000: "1m", 5_400_000_000_000: "90m", 7 * 86_400_000_000_000: "7d"} {
		if got := limit.FormatWindow(ns); got != want {
			t.Errorf("%d is %q, want %q", ns, got, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		ns := rapid.Int64Range(1, limit.MaxWindow/limit.MinWindow).Draw(t, "ms") * limit.MinWindow
		if got, ok := limit.ParseWindow([]byte(limit.FormatWindow(ns))); !ok || got != ns {
			t.Fatalf("%d reads as %d, %v", ns, got, ok)
		}
	})
}

// ParseWindow accepts Go's durations, and adds only weeks, days and plain seconds.
func FuzzParseWindow(f *testing.F) {
	for _, seed := range []string{"1h30m", "-1.5s", "1d", "0w", "90", "0.0000000000000000001h", "1µs.5ms"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, ok := limit.ParseWindow([]byte(text))
		if strings.ContainsAny(text, "0123456789") && strings.Trim(text, "+-.0123456789") == "" {
			text += "s"
		}
		want, err := time.ParseDuration(text)
		if strings.ContainsAny(text, "wd") || len(text) > 100 || want.Abs() > 1<<62 || time.Duration(got).Abs() > 1<<62 {
			return // time.ParseDuration has no weeks or days, and rounds extreme values differently
		}
		rounding := time.Duration(strings.Count(text, "."))
		if ok != (err == nil) || (time.Duration(got)-want).Abs() > rounding {
			t.Fatalf("%q: got %d, %v; Go reads %d, %v", text, got, ok, want, err)
		}
	})
}

func TestWeeksAreWrittenAsDays(t *testing.T) {
	if got := limit.FormatWindow(7 * day); got != "7d" {
		t.Errorf("got %s, which releases before 0.6.0 cannot read", got)
	}
}
