package input

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"unicode/utf8"
)

// readBlocks joins the blocks of raw, and checks their lines.
func readBlocks(t *testing.T, raw []byte, size int) (text []byte, allValid bool, _ error) {
	t.Helper()
	allValid = true
	for blocks := NewBlocks(bytes.NewReader(raw), size); ; {
		block, line, err := blocks.Next()
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, false, err
		}
		if want := LineAt(text, len(text)); line != want {
			t.Errorf("%q is in line %d, want %d", block, line, want)
		}
		text = append(text, block...)
		allValid = allValid && utf8.Valid(block)
		if err != nil {
			return text, allValid, err
		}
	}
}

// FuzzBlocks checks that the ends of blocks change nothing and split no character.
func FuzzBlocks(f *testing.F) {
	f.Add([]byte(strings.Repeat("\ufeffa€\r\r\n\n😀\r\n", 20)))
	f.Add([]byte(strings.Repeat("M\xfcller\x92\x92\x92\x92\x92\r", 20)))
	f.Add([]byte(strings.Repeat("\ufeff", 20) + "a"))
	utf16 := strings.Repeat("\xff\xfea\x00\x3d\xd8\x00\xde\r\x00\n\x00", 20)
	f.Add([]byte(utf16))
	f.Add([]byte(utf16 + "a"))
	f.Add([]byte(utf16 + "\x00\xde" + utf16))
	f.Fuzz(func(t *testing.T, raw []byte) {
		want, wantValid, wantErr := readBlocks(t, raw, len(raw)+1)
		for size := 16; size < 32; size++ {
			got, valid, err := readBlocks(t, raw, size)
			if !bytes.Equal(got, want) || valid != wantValid || err.Error() != wantErr.Error() {
				t.Fatalf("in blocks of %d: %q, %t, %v, want %q, %t, %v", size, got, valid, err, want, wantValid, wantErr)
			}
		}
	})
}
