package httprate

import "strings"

// MaxAPIKey is the length in bytes of the longest API key that a record can have.
const MaxAPIKey = 4096

// APIKey returns the key in a header's value, without a leading "Bearer" in any case. It returns "" for
// a key that is too long for any record, so that the request is limited like one with an unknown key.
func APIKey(value string) string {
	const scheme, spaces = "Bearer", " \t"
	end := strings.IndexAny(value, spaces)
	if end < 0 {
		end = len(value)
	}
	if strings.EqualFold(value[:end], scheme) {
		value = strings.TrimLeft(value[end:], spaces)
	}
	if len(value) > MaxAPIKey {
		return ""
	}
	return value
}
