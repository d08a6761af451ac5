package urlpath

import (
	"fmt"
	"iter"
	"net/url"
	"strings"
	"unicode"
)

// MaxQuery is the length in bytes of the longest query from which policies read parameters.
const MaxQuery = 8192

// ErrLongQuery refuses a query of more than MaxQuery bytes.
var ErrLongQuery = fmt.Errorf("the query must be at most %d bytes, because a policy reads it", MaxQuery)

// Query returns what follows the first ? of a request target. It cuts a query that is too long after one
// byte more than MaxQuery, so that the result is still too long.
func Query(target string) string {
	_, query, _ := strings.Cut(target, "?")
	return query[:min(len(query), MaxQuery+1)]
}

// softSeparators end a parameter in some applications, and are a part of its value in others.
const softSeparators = ";#"

// Parameters yields each parameter that some application finds in a query: its folded name, and its escaped value.
// One may repeat.
func Parameters(query string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		names := make([]string, 0, 4)
		for pair := range strings.SplitSeq(query, "&") {
			for pair != "" {
				end := strings.IndexAny(pair, softSeparators)
				if end < 0 {
					end = len(pair)
				}
				name, _, _ := strings.Cut(pair[:end], "=")
				value := strings.TrimPrefix(pair[len(name):], "=")
				names = appendNames(names[:0], name)
				for _, name := range names {
					if !yield(name, value) {
						return
					}
				}
				pair = pair[min(end+1, len(pair)):]
			}
		}
	}
}

// Parameter returns the decoded value of a parameter of a query. name must be folded. If applications may
// disagree on the value, problem says why.
func Parameter(query, name string) (value string, found bool, problem string) {
	for other, escaped := range Parameters(query) {
		if other != name {
			continue
		}
		switch decoded, err := url.QueryUnescape(escaped); {
		case err != nil:
			return "", false, "has a bad escape"
		case strings.ContainsAny(escaped, softSeparators):
			return "", false, "has a ; or # that is not escaped"
		case found && decoded != value:
			return "", false, "is repeated with different values"
		default:
			value, found = decoded, true
		}
	}
	return value, found, ""
}

// Below are the ways in which applications read the name of a parameter. A policy must see every parameter
// that its application sees, or a visitor could show the policy one value and the application another.
// A query can have thousands of names, so regular expressions would let a visitor waste much CPU time.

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

// DecodeLeniently decodes a part of a query, and leaves a bad escape as it is, as most applications do.
func DecodeLeniently(escaped string) string {
	if !strings.ContainsAny(escaped, "%+") {
		return escaped
	}
	var decoded strings.Builder
	decoded.Grow(len(escaped))
	for i := 0; i < len(escaped); i++ {
		c, isEscape := escapeAt(escaped, i)
		if isEscape {
			i += 2
		} else if c == '+' {
			c = ' '
		}
		decoded.WriteByte(c)
	}
	return decoded.String()
}

// appendNames appends the folded names that applications may find in an escaped name. One may repeat.
func appendNames(all []string, escaped string) []string {
	if strings.Contains(escaped, "%u00") { // ASP.NET reads %u0071 as q
		all = appendReadings(all, DecodeLeniently(strings.ReplaceAll(escaped, "%u00", "%")))
	}
	return appendReadings(all, DecodeLeniently(escaped))
}

// appendReadings is appendNames for a decoded name.
func appendReadings(all []string, name string) []string {
	if start, _, isCut := strings.Cut(name, "\x00"); isCut { // PHP ends a name at a zero byte
		all = appendReadings(all, start)
	}
	all = append(all, FoldName(strings.TrimLeft(name, " ")))
	if !strings.ContainsAny(name, " []") {
		return all
	}
	name = strings.Trim(name, " ")
	all = append(all, joinKeys(name, true))
	keys := leadingKeys(name)
	if len(keys) < len(name) {
		all = append(all, joinKeys(keys, true), joinKeys(name, false))
	}
	if list := withoutIndexes(keys); len(list) < len(strings.TrimSuffix(keys, "[]")) {
		all = append(all, joinKeys(list, true))
	}
	return all
}

// joinKeys returns the folded name a_b for a[b], [a][b] and a[b][]. Unless strays is set, it drops the text
// between two keys, so that a[b]x[c] is a[b][c], as for the library qs.
func joinKeys(name string, strays bool) string {
	keys := make([]string, 0, 4)
	for name != "" {
		end := strings.IndexAny(name, "[]")
		if end < 0 {
			end = len(name)
		}
		if end > 0 {
			keys = append(keys, name[:end])
		}
		isClosed := strings.HasPrefix(name[end:], "]")
		name = name[min(end+1, len(name)):]
		if isClosed && !strays {
			_, name, _ = strings.Cut(name, "[")
		}
	}
	return FoldName(strings.Join(keys, "_"))
}

// leadingKeys returns a[b] for a[b]x[c] and a[b][c, because PHP ignores the rest.
func leadingKeys(name string) string {
	last := strings.LastIndexByte(name, ']')
	for i := range last {
		if name[i] == ']' && name[i+1] != '[' {
			return name[:i+1]
		}
	}
	if last < 0 {
		return name
	}
	return name[:last+1]
}

// withoutIndexes returns q for q[0], which is an item of the list q.
func withoutIndexes(name string) string {
	for {
		open, isClosed := strings.CutSuffix(name, "]")
		list, isIndex := strings.CutSuffix(strings.TrimRight(open, "0123456789"), "[")
		if !isClosed || !isIndex {
			return name
		}
		name = list
	}
}
