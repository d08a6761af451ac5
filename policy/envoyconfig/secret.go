package envoyconfig

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/request/label"
)

// IsSecret reports whether a domain with policies counts the values of a key by their whole hashes.
func IsSecret(key string) bool { return input.SecrecyOf(key) >= input.Hashed }

// ShownValue returns value, or its hash if key is secret. The hash leaves out a leading Bearer, so it is
// the one that a client's record has for this API key.
func ShownValue(key, value string) string {
	if !IsSecret(key) {
		return value
	}
	return apikey.HashPrefix + httprate.Hash(cmp.Or(httprate.APIKey(value), value))
}

// WithoutSecrets returns a copy of entries for names and logs, with the start of its hash in place of each secret.
func WithoutSecrets(entries []Entry) []Entry {
	shown := make([]Entry, len(entries))
	for i, e := range entries {
		shown[i] = Entry{Key: e.Key, Value: string(label.Replace([]byte(e.Key), []byte(e.Value), label.Stem))}
	}
	return shown
}

// withHashes returns entries, or a copy with the results of ShownValue.
func withHashes(entries []Entry) []Entry {
	if !slices.ContainsFunc(entries, func(e Entry) bool { return IsSecret(e.Key) }) {
		return entries
	}
	shown := make([]Entry, len(entries))
	for i, e := range entries {
		shown[i] = Entry{Key: e.Key, Value: ShownValue(e.Key, e.Value)}
	}
	return shown
}

// shown returns the value of a node with the given key, for messages and labels. A pattern is no secret.
func (n *node) shown(key string) string {
	if n.value == "" || strings.Contains(n.value, "*") {
		return n.value
	}
	return ShownValue(key, n.value)
}

// Secrets returns, in any order, the values in d whose keys look like those of secrets. A pattern is no secret.
func (d *Domain) Secrets() (secrets []string) {
	d.root.walk(func(key string, n *node) {
		if n.value != "" && !strings.Contains(n.value, "*") && input.IsSecret(key) {
			secrets = append(secrets, n.value)
		}
	})
	return secrets
}
