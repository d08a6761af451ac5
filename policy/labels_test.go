package policy

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/base/wire"
)

func TestLabeled(t *testing.T) {
	key := func(parts string) (b []byte) {
		name, rest, _ := strings.Cut(parts, " ")
		words := strings.Fields(rest)
		b = append(wire.AppendBytes(nil, name), byte(len(words)/2))
		for _, word := range words {
			b = wire.AppendBytes(b, word)
		}
		return b
	}
	const label = "sha256:9f86d081884c-"
	for _, c := range []struct{ key, marked, want string }{
		{"p", "", "p"},
		{"p client test", "", "p client test"},
		{"p client test", "team", "p client test"},
		{"p client test", "client", "p client " + label + "1b06"},
		{"p client team test test", "", "p client team test test"},
		{"p client team test test", "team", "p client team test " + label + "0007"},
		{"p token client test ada", "", "p token client " + label + "0007 ada"},
		{"p client a\x00secret\x00b", "", "p client a\x00secret\x00b"},
	} {
		marked := Marked(key(c.key), []string{c.marked})
		got := Labeled(marked, 7)
		if !bytes.Equal(got, key(c.want)) || !bytes.Equal(Labeled(got, 7), got) || !bytes.Equal(Unmarked(marked), key(c.key)) {
			t.Errorf("%q with a mark on %q: got %q, want %q", c.key, c.marked, got, c.want)
		}
	}
}

// Another node or a file may pass any bytes as a key.
func FuzzLabeled(f *testing.F) {
	f.Add([]byte("\x01p\x01\x05token\x04test"))
	f.Add([]byte("\x00\x04edge\x02\x04path\x11/0123456789abcdef"))
	f.Add([]byte("\x01p\x01\x06client\x11" + secretMark + secretMark + "x"))
	f.Fuzz(func(t *testing.T, key []byte) {
		if once := Labeled(key, 7); !bytes.Equal(Labeled(once, 7), once) {
			t.Errorf("%q became %q, which changes again", key, once)
		}
	})
}
