package input

import (
	"encoding/binary"
	"errors"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

func TestRead(t *testing.T) {
	for raw, want := range map[string]string{
		"": "", "\ufeffa\r\n\ufeffb": "a\nb", "a\rb\r": "a\nb\n", "a\rb\n": "a\rb\n", "a\r\xff": "a\r\xff",
		"\xff\xfea\x00": "a", "\x00a\x00b": "ab",
	} {
		if got, err := Read(strings.NewReader(raw), "f"); err != nil || string(got.Text) != want || string(got.Raw) != raw {
			t.Errorf("%q: got %q, %v; want %q", raw, got, err, want)
		}
	}
	for raw, want := range map[string]string{
		"\xff\xfe\n\x00a": "f: line 2:", "\xff\xfe\x00\xd8a\x00": "f: line 1:", "\xff\xfe\x00\x00a\x00\x00\x00": "f: line 1:",
	} {
		if _, err := Read(strings.NewReader(raw), "f"); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", raw, err, want)
		}
	}
	if _, err := Read(strings.NewReader(strings.Repeat("a", MaxFile+1)), "f"); !errors.Is(err, ErrTooLong) {
		t.Errorf("got %v, want ErrTooLong", err)
	}
}

// Decode accepts any bytes without a panic, and reads UTF-16 like UTF-8.
func FuzzDecode(f *testing.F) {
	f.Add("ä😀\r\n\ufffd")
	f.Add("\xff\xfea\x00\x00\xd8")
	f.Fuzz(func(t *testing.T, text string) {
		want, _ := Decode([]byte(text))
		if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
			return
		}
		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			raw, _ := binary.Append(nil, order, utf16.Encode([]rune("\ufeff"+text)))
			if got, err := Decode(raw); err != nil || string(got) != string(want) {
				t.Fatalf("%q in %s: got %q, %v; want %q", text, order, got, err, want)
			}
		}
	})
}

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
