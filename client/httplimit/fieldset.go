package httplimit

import (
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/request/httprate"
)

// The position of each rate limit header in a fieldSet, and in httprate.FieldNames.
const (
	xLimit = iota
	xRemaining
	xReset
	draftPolicy
	draftLimit
	fieldCount
)

// unknown is the value for the remaining units if the headers contain no valid number.
const unknown = math.MaxInt64

// fieldSet holds the values of the header fields that describe a limit.
type fieldSet [fieldCount][]string

func readFields(h http.Header) (set fieldSet) {
	for i, name := range httprate.FieldNames() {
		set[i] = h[name]
	}
	return set
}

// fieldIndex returns the fieldSet index of a header name, ignoring case, or -1.
func fieldIndex(name string) int {
	names := httprate.FieldNames()
	return slices.IndexFunc(names[:], func(known string) bool { return strings.EqualFold(name, known) })
}

// added returns the rate limit header values that were added to h or set in it since s was read from
// h. found reports whether there are any.
func (s *fieldSet) added(h http.Header) (added fieldSet, found bool) {
	for name, values := range h {
		i := fieldIndex(name)
		if i < 0 || len(values) == 0 {
			continue
		}
		// Skip the header's first value if the middleware set it, and not the handler. Header.Set
		// allocates a new slice, so comparing addresses detects a replacement even by an equal
		// value. Header.Add keeps the old value first.
		if own := s[i]; len(own) > 0 && (&values[0] == &own[0] || len(values) > 1 && values[0] == own[0]) {
			values = values[1:]
		}
		added[i] = append(added[i], values...)
		found = found || len(values) > 0
	}
	return added, found
}

// remaining returns the lowest number of remaining units in the headers of s, or unknown if they
// have none. position is the index of the lowest value of X-RateLimit-Remaining.
func (s *fieldSet) remaining() (least int64, position int) {
	least = unknown
	for i, value := range s[xRemaining] {
		for number := range strings.SplitSeq(value, ",") {
			if n := parseUnits(number); n < least {
				least, position = n, i
			}
		}
	}
	for _, value := range s[draftLimit] {
		for parameter := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == ';' || c == ',' }) {
			// The RateLimit header has the remaining units in its parameter "a". Earlier IETF drafts
			// call the parameter "r" or "remaining".
			if name, number, _ := strings.Cut(strings.TrimSpace(parameter), "="); name == "a" || name == "r" || name == "remaining" {
				least = min(least, parseUnits(number))
			}
		}
	}
	return least, position
}

// parseUnits returns the whole part of a number that is not negative, or unknown.
func parseUnits(text string) int64 {
	whole, _, _ := strings.Cut(strings.TrimSpace(text), ".")
	if n, err := strconv.ParseInt(whole, 10, 64); err == nil && n >= 0 {
		return n
	}
	return unknown
}

// replace replaces all rate limit headers in h with s. The X-RateLimit headers are not lists, so
// they keep only the value at position.
func (s *fieldSet) replace(h http.Header, position int) {
	for name := range h {
		if fieldIndex(name) >= 0 {
			delete(h, name)
		}
	}
	for i, name := range httprate.FieldNames() {
		switch values := s[i]; {
		case i <= xReset && position < len(values):
			h[name] = values[position : position+1]
		case i > xReset && len(values) > 0:
			h[name] = values
		}
	}
}
