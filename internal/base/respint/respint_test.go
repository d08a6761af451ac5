package respint

import (
	"math"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "7": 7, "-1": -1, "1000000000000": 1e12,
		"9223372036854775807": math.MaxInt64, "-9223372036854775808": math.MinInt64,
	} {
		if got, ok := Parse([]byte(text)); !ok || got != want {
			t.Errorf("Parse(%q) = %d, %v; want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{
		"", "-", "+1", " 1", "1 ", "01", "-0", "00", "1.0", "1e3", "0x1", "1_000", "ten", "١",
		"9223372036854775808", "-9223372036854775809", "99999999999999999999", "18446744073709551617",
	} {
		if got, ok := Parse([]byte(text)); ok {
			t.Errorf("Parse(%q) = %d; want it refused", text, got)
		}
	}
}

func TestParseAgreesWithStrconv(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`-?[0-9]{1,21}`).Draw(t, "text")
		want, err := strconv.ParseInt(text, 10, 64)
		canonical := err == nil && strconv.FormatInt(want, 10) == text
		got, ok := Parse([]byte(text))
		if ok != canonical || ok && got != want {
			t.Fatalf("Parse(%q) = %d, %v; strconv says %d, %v", text, got, ok, want, err)
		}
	})
}
