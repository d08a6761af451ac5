package apikey

import (
	"slices"
	"strings"
	"testing"
)

func TestLikely(t *testing.T) {
	for _, value := range []string{
		"k1==", "Bearer k1==", "Token\tk1== x", "bearer Bearer k1==", "\xa0OAuth2\u2003k1==\x85", "Bearer k1==,Bearer k2",
		`Token token="k1==", nonce="1"`, "Token" + strings.Repeat(" ", Max) + "k1==",
	} {
		if got := Likely(value); got != "k1==" {
			t.Errorf("%.40q: got %q", value, got)
		}
	}
	for _, value := range []string{"", " ", ",", "müller", `OAuth realm="a", oauth_token="b"`, "HMAC Credential=a/b, Signature=c"} {
		if got := Likely(value); got != value {
			t.Errorf("%q: got %q, want all of it", value, got)
		}
	}
}

// FuzzParts checks that a key is found between any words, however long they are.
func FuzzParts(f *testing.F) {
	f.Add("Token", "x")
	f.Add("\xc3", strings.Repeat("x", 2*Max))
	f.Add("a\x1c", "\x0b")
	f.Fuzz(func(t *testing.T, before, after string) {
		value := Shorten(before + " the-key " + after)
		if len(value) > Max || before == "" && len(after) > Max/2 {
			return // refused, or taken for a scheme and a long credential
		}
		isKey := func(part []byte) bool { return string(part) == "the-key" }
		if !slices.ContainsFunc(slices.Collect(Parts([]byte(value))), isKey) {
			t.Errorf("no part of %q is the key", value)
		}
	})
}
