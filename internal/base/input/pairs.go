package input

import (
	"strconv"
	"strings"
)

// Pair is a name with a value.
type Pair struct{ Key, Value string }

// FormatPairs returns the text that ParsePairs reads, unless a key is empty or has a space or =.
func FormatPairs(pairs []Pair) string {
	texts := make([]string, len(pairs))
	for i, p := range pairs {
		if strings.ContainsAny(p.Value, ` "`) { // otherwise a value could look like further pairs
			p.Value = strconv.Quote(p.Value)
		}
		texts[i] = p.Key + "=" + p.Value
	}
	return strings.Join(texts, " ")
}

// ParsePairs reads key=value pairs that are separated by spaces. A value may be quoted as in Go. After
// a mistake it returns the pairs before it, and false.
func ParsePairs(text string) (pairs []Pair, ok bool) {
	for text = strings.TrimLeft(text, " "); text != ""; text = strings.TrimLeft(text, " ") {
		key, rest, found := strings.Cut(text, "=")
		if !found || key == "" || strings.Contains(key, " ") {
			return pairs, false
		}
		var value string
		value, text, _ = strings.Cut(rest, " ")
		if strings.HasPrefix(rest, `"`) {
			quoted, err := strconv.QuotedPrefix(rest)
			if err != nil {
				return pairs, false
			}
			value, _ = strconv.Unquote(quoted) // QuotedPrefix has checked the syntax
			text = rest[len(quoted):]
		}
		pairs = append(pairs, Pair{key, value})
	}
	return pairs, true
}
