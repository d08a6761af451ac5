// Package httprate turns an HTTP request into the values that policies match, and a decision into
// response headers. The Go middleware and the server's forward-auth route both use it, so a request
// gets the same bucket and the same response from either.
package httprate

import (
	"crypto/sha256"
	"encoding/hex"
)

// MaxEndpoint is the length in bytes of the longest endpoint that the server accepts.
const MaxEndpoint = 2048

// maxValue is the length in bytes above which Bounded hashes a value.
const maxValue = 256

// Bounded returns value, or its SHA-256 hash if it is longer than 256 bytes (maxValue).
func Bounded(value string) string {
	if len(value) <= maxValue {
		return value
	}
	return Hash(value)
}

// Hash returns the SHA-256 of value in hexadecimal.
func Hash(value string) string {
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:])
}
