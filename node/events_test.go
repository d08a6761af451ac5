package node

import (
	"strings"
	"testing"
)

// Untrusted text is escaped and shortened.
func TestOneLine(t *testing.T) {
	for in, want := range map[string]string{
		"plain":                  "plain",
		"a\nb \u202e\xff\"":      `a\nb \u202e\xff\"`,
		strings.Repeat("x", 999): strings.Repeat("x", 256),
	} {
		if got := oneLine(in); got != want {
			t.Errorf("oneLine(%q) = %q, want %q", in, got, want)
		}
	}
}
