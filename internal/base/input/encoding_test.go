package input

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

func TestRead(t *testing.T) {
	for raw, want := range map[string]string{
		"": "", "\ufeffa\r\n\ufeffb": "a\nb", "a\rb\r": "a\nb\n", "a\rb\n": "a\nb\n", "a\ufeff\ufffd": "a\ufeff\ufffd",
		"\xff\xfea\x00": "a", "\xfe\xff\x00a\xff\xfd": "a\ufffd", "\xff\xfe": "",
	} {
		got, err := Read(strings.NewReader(raw), "f")
		if err != nil || string(got.Text) != want || string(got.Raw) != raw {
			t.Errorf("%q: got %q, %v; want %q", raw, got, err, want)
		}
	}
	for raw, want := range map[string]string{
		"a\r\xa3ukasz":                     "line 2: the text is not UTF-8",
		"\ufffd\n\ufffd\n\xef\xbf":         "line 3: the text is not UTF-8",
		"a\x00b\x00":                       "line 1: the text is not UTF-8",
		"\x00\x00\xfe\xff\x00\x00\x00a":    "line 1: the text is not UTF-8",
		"\xff\xfe\x00\x00a\x00\x00\x00":    "line 1: the text is not UTF-16",
		"\xff\xfe\n\x00a":                  "line 2: the text is not UTF-16",
		"\xff\xfe\xfd\xff\n\x00\x00\xd8ab": "line 2: the text is not UTF-16",
	} {
		got, err := Read(strings.NewReader(raw), "f")
		if fmt.Sprint(err) != "f: "+want+"; save it as UTF-8" || got.Text != nil {
			t.Errorf("%q: got %q, %v; want %s", raw, got.Text, err, want)
		}
	}
	if _, err := Read(strings.NewReader(strings.Repeat("a", MaxFile+1)), "f"); !errors.Is(err, ErrTooLong) {
		t.Errorf("got %v, want ErrTooLong", err)
	}
}

func TestNamedEncodings(t *testing.T) {
	const cure = `; save it as UTF-8 ("CSV UTF-8" in a spreadsheet)`
	const orFlag = cure + ", or " + EncodingAdvice
	for _, c := range []struct{ name, raw, want string }{
		{"windows-1250", "\xa3ukasz\r\n", "Łukasz\n"},
		{"CP1252", "M\xfcller\x92s", "Müller’s"},
		{"cp850", "M\x81ller", "Müller"},
		{"shift_jis", "\x83\x5c", "ソ"},
		{"utf-16le", "A\x01u\x00", "Łu"},
		{"windows-1250", "\ufeffŁukasz", "Łukasz"},
		{"windows-1250", "\xff\xfeA\x01", "Ł"},
		{"windows-1250", "a\n\x81", "line 2: the text is not windows-1250" + orFlag},
		{"windows-1250", "a\x00b\x00", "line 1: the text is not windows-1250" + orFlag},
		{"windows-1250", "\ufeff\xa3", "line 1: the text is not UTF-8" + cure},
		{"shift_jis", "a\n\x83", "line 2: the text is not shift_jis" + orFlag},
		{"ascii", "\xa3", "line 1: the text is not us-ascii" + orFlag},
		{"utf8", "\xa3", "line 1: the text is not utf8" + orFlag},
	} {
		var e Encoding
		if err := e.Set(c.name); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		got, err := io.ReadAll(e.NewReader(strings.NewReader(c.raw)))
		if err != nil {
			got = []byte(err.Error())
		}
		if string(got) != c.want {
			t.Errorf("%q in %s: got %q, want %q", c.raw, c.name, got, c.want)
		}
	}
	for _, name := range []string{"", "ansi", "utf-32"} {
		if err := new(Encoding).Set(name); err == nil || !strings.Contains(err.Error(), "such as windows-1252") {
			t.Errorf("%q: got %v", name, err)
		}
	}
}

// FuzzDecode checks that Decode accepts exactly the valid texts, reads UTF-16 like UTF-8, and agrees with a reader
// that gets one byte at a time.
func FuzzDecode(f *testing.F) {
	f.Add(strings.Repeat("\ufeff\ufeffä€\r\r\n\n😀\ufffd\r\ufeff\n", 300))
	f.Add("a\r\nM\xfcller")
	f.Add("\xff\xfea\x00\x3d\xd8\x00\xde\r\x00\n\x00\x00\xd8")
	f.Fuzz(func(t *testing.T, text string) {
		want, wantErr := Decode([]byte(text))
		got, err := io.ReadAll(Encoding{}.NewReader(iotest.OneByteReader(strings.NewReader(text))))
		if !bytes.Equal(got, want) || !strings.HasPrefix(fmt.Sprint(err), fmt.Sprint(wantErr)) {
			t.Fatalf("byte by byte: got %q, %v; want %q, %v", got, err, want, wantErr)
		}
		isText := utf8.ValidString(text) && !strings.Contains(text, "\x00")
		if !HasMark([]byte(text)) && isText != (err == nil) {
			t.Fatalf("%q: got the error %v", text, err)
		}
		if !isText {
			return
		}
		for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
			raw, _ := binary.Append(nil, order, utf16.Encode([]rune("\ufeff"+text)))
			if got, err := Decode(raw); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%q in %s: got %q, %v; want %q", text, order, got, err, want)
			}
		}
	})
}
