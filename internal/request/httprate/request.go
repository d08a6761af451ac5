// Package httprate turns an HTTP request into the values that policies match, and a decision into
// response headers. The Go middleware and the server's forward-auth route both use it, so a request
// gets the same bucket and the same response from either.
package httprate

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"

	"github.com/rlserver/rlserver/internal/request/apikey"
)

// MaxEndpoint is the length in bytes of the longest endpoint that the server accepts.
const MaxEndpoint = 2048

// MaxValue is the length in bytes of the longest client, tier or attribute that a server accepts by default.
const MaxValue = 512

// Bounded returns value, or its hash if it has over MaxValue bytes.
func Bounded(value string) string { return BoundedTo(value, MaxValue) }

// Client is like Bounded for a client, which must not be empty.
func Client(value string) string { return Bounded(cmp.Or(value, "-")) }

// BoundedTo returns value, or if it has more than most bytes, as much of its hash as fits. A value that the
// server accepts must stay as it is, or it would have one bucket here and another in RL.CHECK.
func BoundedTo(value string, most int) string {
	if len(value) <= most {
		return value
	}
	hash := Hash(value)
	return hash[:min(len(hash), most)]
}

// Hash returns the SHA-256 of value in hexadecimal.
func Hash(value string) string {
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:])
}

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
