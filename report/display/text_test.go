package display

import (
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"
)

func TestReadable(t *testing.T) {
	for _, test := range []struct{ key, want string }{
		{"user:42", "user:42"},
		{"{tag}:a|b:c", "{tag}:a|b:c"},
		{"a b", "a b"},
		{"line\nbreak\r\t", `line\nbreak\r\t`},
		{"\x00\x01\x1f\x7f", `\x00\x01\x1f\x7f`},
		{`C:\n`, `C:\\n`},
		{`"quoted" 'too'`, `"quoted" 'too'`},
		{"ключ 键 é", "ключ 键 é"},
		{"\u202etxt.exe", `\u202etxt.exe`},
		{"zero\u200bwidth\ufeff", `zero\u200bwidth\ufeff`},
		{"no\u00a0break", `no\u00a0break`},
		{"\xffé\xc3", `\xffé\xc3`},
		{"\U0001f600\U000e0001", `😀\U000e0001`},
		{"\ufffd", "\ufffd"},
		{"\u0085\u2028", `\u0085\u2028`},
		{strings.Repeat("\xff", 512), strings.Repeat(`\xff`, 512)},
		{"<script>&amp;", "<script>&amp;"},
		{"", ""},
	} {
		if got := Readable(test.key); got != test.want {
			t.Errorf("Readable(%q) = %s, want %s", test.key, got, test.want)
		}
	}
}

// Unquoting the output of Readable restores the key, so different keys never give the same text.
func TestReadableIsInvertible(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.OneOf(rapid.String(), rapid.Map(rapid.SliceOf(rapid.Byte()), func(b []byte) string { return string(b) })).Draw(t, "key")
		text := Readable(key)
		if !utf8.ValidString(text) {
			t.Fatalf("%q is not valid UTF-8", text)
		}
		for _, r := range text {
			if !strconv.IsPrint(r) {
				t.Fatalf("%q has %q", text, r)
			}
		}
		back, err := strconv.Unquote(`"` + strings.ReplaceAll(text, `"`, `\"`) + `"`)
		if err != nil || back != key {
			t.Fatalf("%q became %q, which is %q (%v)", key, text, back, err)
		}
	})
}

func TestNumbers(t *testing.T) {
	for got, want := range map[string]string{
		Count(uint64(0)):                        "0",
		Count(uint64(999)):                      "999",
		Count(uint64(1000)):                     "1,000",
		Count(int64(1234567)):                   "1,234,567",
		Count(int64(-1)):                        "0",
		Rate(0):                                 "0",
		Rate(0.04):                              "0.0",
		Rate(12.34):                             "12.3",
		Rate(99.96):                             "100",
		Rate(1234.5):                            "1,235",
		Percent(0):                              "0",
		Percent(0.0001):                         "< 0.1",
		Percent(0.165):                          "16.5",
		Percent(0.5):                            "50",
		Percent(0.9999):                         "> 99.9",
		Percent(1):                              "100",
		Bytes(0):                                "0 bytes",
		Bytes(1023):                             "1023 bytes",
		Bytes(1024):                             "1 KB",
		Bytes(1536):                             "1.5 KB",
		Bytes(1 << 30):                          "1 GB",
		Bytes(150 << 20):                        "150 MB",
		Bytes(3 << 50):                          "3072 TB",
		Duration(0):                             "0s",
		Duration(-time.Second):                  "0s",
		Duration(59 * time.Second):              "59s",
		Duration(61 * time.Second):              "1m 1s",
		Duration(25*time.Hour + 30*time.Minute): "1d 1h",
		Duration(3*time.Hour + 4*time.Minute):   "3h 4m",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
