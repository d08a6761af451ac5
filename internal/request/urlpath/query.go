package urlpath

import "strings"

// MaxQuery is the length in bytes of the longest query from which policies read parameters.
const MaxQuery = 8192

// Query returns what follows the first ? of a request target. It cuts a query that is too long after one
// byte more than MaxQuery, so that the result is still too long.
func Query(target string) string {
	_, query, _ := strings.Cut(target, "?")
	return query[:min(len(query), MaxQuery+1)]
}
