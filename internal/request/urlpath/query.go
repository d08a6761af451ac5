package urlpath

import (
	"fmt"
	"iter"
	"net/url"
	"strings"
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
