package httprate

import "github.com/rlserver/rlserver/internal/request/apikey"

// MaxAPIKey is the length in bytes of the longest APIKEY that the server accepts.
const MaxAPIKey = apikey.Max

// APIKey returns what to send as APIKEY for a header's value. It drops a leading "Bearer", so that its
// spelling does not matter to the client's caches. A result of over MaxAPIKey bytes must be refused.
func APIKey(value string) string {
	if len(value) > MaxAPIKey {
		return apikey.Shorten(value)
	}
	return apikey.WithoutBearer(value)
}
