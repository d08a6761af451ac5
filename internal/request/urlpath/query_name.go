package urlpath

import (
	"iter"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// This file lists the ways in which applications read the name of a parameter. A policy must see every parameter
// that its application sees, or a visitor could show the policy one value and the application another.

var (
	escape     = regexp.MustCompile(`%[[:xdigit:]]{2}`)
	wideEscape = regexp.MustCompile(`%u00[[:xdigit:]]{2}|%[[:xdigit:]]{2}`) // ASP.NET also reads %u0071 as q
)

// Some applications ignore these parts of a name with brackets.
var (
	afterKeys   = regexp.MustCompile(`(?s)\][^\[].*`)             // PHP reads a[b]x[c] as a[b]
	betweenKeys = regexp.MustCompile(`\][^\[]+`)                  // qs, for Node.js, reads it as a[b][c]
	finalIndex  = regexp.MustCompile(`(?s)(\[\d+\])+([^\[].*)?$`) // q[0] is an item of the list q
)

// FoldName returns what the spellings of a decoded name have in common. Some applications take Q for q, and
// PHP reads a dot, a space or a lone [ as _.
func FoldName(name string) string {
	return strings.Map(func(c rune) rune {
		if c == '.' || c == ' ' || c == '[' {
			return '_'
		}
		return unicode.ToLower(c)
	}, name)
}

// readName yields the folded names that applications may find in an escaped name. One may repeat.
func readName(escaped string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if name, err := url.QueryUnescape(escaped); err == nil {
			yieldReadings(name, yield)
		} else if yieldReadings(decodeOnly(escape, escaped), yield) {
			yieldReadings(decodeOnly(wideEscape, escaped), yield)
		}
	}
}

// decodeOnly decodes the given escapes, and leaves any other % as it is, as most applications do.
func decodeOnly(escapes *regexp.Regexp, escaped string) string {
	return escapes.ReplaceAllStringFunc(strings.ReplaceAll(escaped, "+", " "), func(found string) string {
		code, _ := strconv.ParseUint(found[len(found)-2:], 16, 8)
		return string([]byte{byte(code)})
	})
}

// yieldReadings is readName for a decoded name. It reports whether yield wants more.
func yieldReadings(name string, yield func(string) bool) bool {
	name, _, _ = strings.Cut(strings.TrimLeft(name, " "), "\x00") // as PHP does
	if !yield(FoldName(name)) {
		return false
	}
	if !strings.ContainsAny(name, " []") {
		return true
	}
	for _, ignored := range []*regexp.Regexp{afterKeys, betweenKeys, finalIndex} {
		if !yield(joinKeys(ignored.ReplaceAllString(name, "]"))) {
			return false
		}
	}
	return yield(joinKeys(name))
}

// joinKeys returns the folded name a_b for a[b], [a][b] and a[b][].
func joinKeys(name string) string {
	keys := strings.FieldsFunc(strings.Trim(name, " []"), func(c rune) bool { return c == '[' || c == ']' })
	return FoldName(strings.Join(keys, "_"))
}
