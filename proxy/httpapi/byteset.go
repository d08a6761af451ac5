package httpapi

import (
	"strings"

	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// byteSet is a set of bytes.
type byteSet [256]bool

// The bytes of a token (RFC 9110), and those that a simple request may have in its other parts.
var (
	tokenBytes  = printableExcept(urlpath.NotInToken) //nolint:gochecknoglobals // a read-only table
	hostBytes   = printableExcept(" \"#/<>?@\\^`{|}") //nolint:gochecknoglobals // a read-only table
	targetBytes = printableExcept(" #")               //nolint:gochecknoglobals // a read-only table
	valueBytes  = printableExcept("")                 //nolint:gochecknoglobals // a read-only table
)

// printableExcept returns the printable ASCII characters, including the space, without those in excluded.
func printableExcept(excluded string) *byteSet {
	var set byteSet
	for c := ' '; c <= '~'; c++ {
		set[c] = !strings.ContainsRune(excluded, c)
	}
	return &set
}

func (s *byteSet) hasAll(text string) bool {
	for i := range len(text) {
		if !s[text[i]] {
			return false
		}
	}
	return true
}

// isToken reports whether text has the syntax of a method or of a header's name.
func isToken(text string) bool { return text != "" && tokenBytes.hasAll(text) }
