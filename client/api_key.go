package client

import (
	"cmp"
	"crypto/sha256"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/request/apikey"
)

// keyHash stands for an API key or a query in the caches. It is zero if a request has none. Half of a SHA-256
// keeps a decisionKey within the 128 bytes that a map stores without an allocation.
type keyHash [sha256.Size / 2]byte

func hashOf(secret string) keyHash {
	if secret == "" {
		return keyHash{}
	}
	sum := sha256.Sum256([]byte(secret))
	return keyHash(sum[:])
}

func (q *decisionKey) hasAPIKey() bool { return q.apiKey != keyHash{} }

// withoutAPIKey returns the request that q equals if no record has its key.
func (q *decisionKey) withoutAPIKey() *decisionKey { return q.withAPIKey(keyHash{}) }

// withAPIKey is small enough to be inlined, so its result needs no allocation.
func (q *decisionKey) withAPIKey(apiKey keyHash) *decisionKey {
	key := *q
	key.apiKey = apiKey
	return &key
}

// credential returns the second word of a value such as "Token KEY", or else "". The reply does not say
// which word was the key, so the caches also file a decision under this one.
func credential(value string) string {
	if _, rest, _ := strings.Cut(value, " "); !strings.Contains(rest, " ") {
		return rest
	}
	return ""
}

// withKnownKey returns q, or q with that part of its API key for which a block or a policy is cached.
// Otherwise a customer could avoid both during an outage, by another spelling of the header.
func (r *policyCache) withKnownKey(q *decisionKey, value string, now time.Duration) *decisionKey {
	if apikey.IsToken([]byte(value)) {
		return q
	}
	var personal *decisionKey
	if findMatch(r.personal, q, now) != nil {
		personal = q
	}
	for part := range apikey.Parts([]byte(value)) {
		other := q.withAPIKey(hashOf(string(part)))
		if cached := r.findBlock(other); cached != nil && !cached.decision.Allowed {
			return other
		}
		if personal == nil && findMatch(r.personal, other, now) != nil {
			personal = other
		}
	}
	return cmp.Or(personal, q)
}
