package input

import "strings"

// UsualFallback returns the value of ONERROR that fail_open or fail_closed stands for, ignoring case, and any other
// word as it is. API gateways commonly use these two. fail_open is local, so that an outage does not lift the limit.
func UsualFallback(word string) string {
	switch strings.ToLower(word) {
	case "fail_open":
		return "local"
	case "fail_closed":
		return "closed"
	}
	return word
}
