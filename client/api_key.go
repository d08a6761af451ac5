package client

import (
	"crypto/sha256"

	"github.com/rlserver/rlserver/internal/httprate"
)

// keyHash stands for an API key in the caches. It is zero if a request has none. Half of a SHA-256
// keeps a decisionKey within the 128 bytes that a map stores without an allocation.
type keyHash [sha256.Size / 2]byte

// apiKey returns the key to send. One that is too long for any record is dropped, because an error
// that a visitor can cause may let the request pass.
func (r *Request) apiKey() string {
	if len(r.APIKey) > httprate.MaxAPIKey {
		return ""
	}
	return r.APIKey
}

func hashOf(apiKey string) keyHash {
	if apiKey == "" {
		return keyHash{}
	}
	sum := sha256.Sum256([]byte(apiKey))
	return keyHash(sum[:])
}

func (q *decisionKey) hasAPIKey() bool { return q.apiKey != keyHash{} }

// withoutAPIKey returns the request that q equals if no record has its key.
func (q *decisionKey) withoutAPIKey() decisionKey {
	key := *q
	key.apiKey = keyHash{}
	return key
}
