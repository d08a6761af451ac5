package policy

import (
	"encoding/hex"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/request/apikey"
)

// This file gives each API key of a record its own bucket.

// PerAPIKey in PER stands for Request.KeyHash, unless the request has an attribute of that name. A bucket's key
// then has "sha256:" and the hash in hex.
const PerAPIKey = "api_key"

const keyValueSize = len(apikey.HashPrefix) + 2*hashSize

// hasKeyFor reports whether the API key stands in for a PER attribute that the request lacks.
func (q *Request) hasKeyFor(name string) bool { return name == PerAPIKey && q.KeyHash != nil }

// appendKeyValue appends what stands for an API key in the key of a bucket.
func appendKeyValue(dst []byte, hash *KeyHash) []byte {
	return hex.AppendEncode(append(dst, apikey.HashPrefix...), hash[:])
}

// Holder returns the client whose API key a value of PER api_key stands for, or "".
func (r *Records) Holder(value string) string {
	digits, isHash := strings.CutPrefix(value, apikey.HashPrefix)
	if !isHash {
		return ""
	}
	hash, err := ParseKeyHash(digits)
	if err != nil {
		return ""
	}
	name, _ := r.Owner(hash)
	return name
}

// needsKey reports whether the bucket of r depends on req.KeyHash.
func (r *Rule) needsKey(req *Request) bool {
	_, sent := req.attr(PerAPIKey)
	return !sent && r.CountsBy(PerAPIKey)
}

// withEachKey returns a copy of req for each API key of its client if rule needs one, and otherwise only req.
func (r *Records) withEachKey(rule *Rule, req *Request) (all []*Request) {
	if !rule.needsKey(req) {
		return []*Request{req}
	}
	for key := range slices.Chunk(r.named(req.Client).fields().keys, hashSize) {
		other := *req
		other.KeyHash = (*KeyHash)(key)
		all = append(all, &other)
	}
	return all
}
