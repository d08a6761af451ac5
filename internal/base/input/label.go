package input

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// QuoteLabel quotes the name of a column or field for a message, unless it may be a misplaced secret:
// a long text, or one with a very long word or a long word with a digit.
func QuoteLabel(name string) string {
	words := strings.FieldsFunc(name, func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) })
	random := func(word string) bool {
		return len(word) >= 20 || len(word) >= 10 && strings.ContainsAny(word, "0123456789")
	}
	if len(name) > 64 || slices.ContainsFunc(words, random) {
		return "(not shown: it may be a secret)"
	}
	return strconv.Quote(name)
}
