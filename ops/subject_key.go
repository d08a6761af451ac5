package ops

import (
	"cmp"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// This file finds a client by its API key, and keeps that key out of responses and the log.

// recognize returns a request that has only an API key, with the key's record if there is one.
func recognize(view *policy.View, key string) *policy.Request {
	about := &policy.Request{APIKey: []byte(key)}
	view.Identify(about)
	return about
}

// holderOf returns the client whose record has an API key, or "".
func holderOf(view *policy.View, key string) string { return string(recognize(view, key).Client) }

// typedHolder returns the client whose API key a search has in place of a name, or "". A word that a record,
// a block or a link uses as a name stays one.
func typedHolder(view *policy.View, s search) string {
	if s.Bucket != "" || isStoredName(view, s.Client) {
		return ""
	}
	return holderOf(view, s.Client)
}

// readKey returns the subject with the client that an API key stands for. key is empty unless it was given
// as one. If no record has it, the subject has no client.
func (q *inquiry) readKey(subject search, key string) (search, error) {
	holder := holderOf(q.view, key)
	if word := cmp.Or(key, subject.Client); holder == "" && namedLabel(q.view, word) != "" {
		q.secret, subject.Client = word, namedLabel(q.view, word)
		return subject, nil
	}
	if key == "" {
		if holder = typedHolder(q.view, subject); holder == "" {
			return subject, nil
		}
		key = subject.Client
		q.typedKey = true
	}
	if holder == "" && subject.Policy != "" || !q.caller.Sees(holder) {
		return subject, ErrNoHolder
	}
	q.secret = key
	subject.Client = holder
	return subject, nil
}

// shownSecret returns what stands for an API key in the names of buckets.
func shownSecret(key string) string { return string(label.OfClient([]byte(key))) }

// withoutSecret returns the name of a client or a bucket, with a hash in place of the subject's API key.
func (q *inquiry) withoutSecret(name string) string {
	return hideSecrets(name, func(p input.Pair) bool { return q.secret != "" && p.Value == q.secret })
}

// hideSecrets puts a hash in place of a name, or of those of its values that are secret.
func hideSecrets(name string, secret func(input.Pair) bool) string {
	if secret(input.Pair{Value: name}) {
		return shownSecret(name)
	}
	pairs, _ := input.ParsePairs(name) // a tag ends them
	for _, pair := range pairs {
		if secret(pair) {
			hidden := input.Pair{Key: pair.Key, Value: shownSecret(pair.Value)}
			name = strings.ReplaceAll(name, input.FormatPairs([]input.Pair{pair}), input.FormatPairs([]input.Pair{hidden}))
		}
	}
	return name
}

// keyNote says whose key the subject is, or returns "".
func (q *inquiry) keyNote() string {
	if !hasRecord(q.view, q.client()) || q.secret == "" && !q.typedKey {
		return ""
	}
	note := "It is an API key of the client " + display.Readable(q.client()) + "."
	if q.typedKey {
		return "No record has this name. " + note + " A name can stay in the history of a shell or a browser, " +
			"so give a key with --api-key-file, or in the page's field API key."
	}
	return note
}

// Holder returns the client whose record has an API key, or ErrNoHolder.
func (c *Core) Holder(caller Caller, key string) (string, error) {
	holder := holderOf(c.View(), key)
	if holder == "" || !caller.Sees(holder) {
		return "", ErrNoHolder
	}
	return holder, nil
}
