package input

import (
	"strconv"
	"strings"
	"testing"
)

func TestNumbers(t *testing.T) {
	for text, want := range map[string]int64{
		"1000": 1000, "1_000": 1000, "1000.000": 1000, "1e3": 1000, "1.5E+3": 1500, "0x3e8": 1000, " 010 ": 10, "-2.0": -2,
		"9007199254740993.0": 9007199254740993,
	} {
		if got, err := Int(text); err != nil || got != want {
			t.Errorf("Int(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "1.5", "1,000", "1.000", "1 000", "4/2", "1e19", "1e999999999", "_1", "inf", "1k", "1.00000000000000000001"} {
		if got, err := Int(text); err == nil {
			t.Errorf("Int(%q) = %d, want an error", text, got)
		}
	}
	for text, want := range map[string]int64{"100": 100, "1k": 1000, "1KB": 1024, "1.5 gb": 3 << 29, "1e6": 1e6} {
		if got, err := Bytes(text); err != nil || got != want {
			t.Errorf("Bytes(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
}

// Int agrees with strconv on every decimal number that it accepts.
func FuzzNumbers(f *testing.F) {
	for _, seed := range []string{"1_000.0", "-1.5e3", "0x1f", "1.5gb"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if size, err := Bytes(text); err == nil && (size < 0 || size > 1<<62) {
			t.Fatalf("Bytes(%q) = %d", text, size)
		}
		got, err := Int(text)
		if err != nil || strings.ContainsAny(text, "xXoObB") {
			return
		}
		if want, err := strconv.ParseFloat(strings.ReplaceAll(strings.TrimSpace(text), "_", ""), 64); err != nil || float64(got) != want {
			t.Fatalf("Int(%q) = %d; strconv reads %g, %v", text, got, want, err)
		}
	})
}
