package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
	"github.com/rlserver/rlserver/internal/envoyconfig"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/policy"
)

// This file finds a client by its API key, and keeps that key out of responses and the log.

// findPath is the route to which the status page posts an API key.
const findPath = clientPath + "find"

// errNoHolder is also the answer to a user who may not see the record.
func errNoHolder() error { return problemf(http.StatusNotFound, "no record has this API key") }

// holderOf returns the client whose record has an API key, or "".
func holderOf(view *policy.View, key string) string {
	about := policy.Request{APIKey: []byte(key)}
	view.Identify(&about)
	return string(about.Client)
}

// typedHolder returns the client whose API key a search has in place of a name, or "". A word that a record,
// a block or a link uses as a name stays one.
func typedHolder(view *policy.View, s search) string {
	_, named := view.Records().Get(s.Client)
	if named || s.Bucket != "" || view.Get(clientBlock+s.Client) != nil {
		return ""
	}
	return holderOf(view, s.Client)
}

// inquiryOf reads the subject of a request to the API or of a form.
func (s *Server) inquiryOf(r *http.Request) (*inquiry, error) {
	key, err := url.QueryUnescape(r.Header.Get(adminapi.KeyHeader))
	subject := searchOf(r)
	switch {
	case err != nil, len(key) > policy.MaxAPIKey:
		return nil, problemf(http.StatusBadRequest, "%s must be a percent-encoded key of at most %d bytes",
			adminapi.KeyHeader, policy.MaxAPIKey)
	case key != "" && subject.Client+subject.Bucket+subject.Key+subject.Range+subject.List != "":
		return nil, problemf(http.StatusBadRequest, "%s stands in place of client, bucket, key, range and list",
			adminapi.KeyHeader)
	}
	return s.newInquiry(subject, key, visitorOf(r))
}

// readKey returns the subject with the client that an API key stands for. key is empty unless it was given
// as one. If no record has it, the subject has no client.
func (q *inquiry) readKey(subject search, key string) (search, error) {
	holder := holderOf(q.view, key)
	if key == "" {
		if holder = typedHolder(q.view, subject); holder == "" {
			return subject, nil
		}
		key = subject.Client
		q.typedKey = true
	}
	if holder == "" && subject.Policy != "" || !q.visitor.sees(holder) {
		return subject, errNoHolder()
	}
	q.secret = key
	subject.Client = holder
	return subject, nil
}

// shownSecret returns what stands for an API key in the names of buckets.
func shownSecret(key string) string { return envoyconfig.ShownValue("api_key", key) }

// noticeSecret treats the typed word as an API key if a bucket has turned out to count it as one.
func (q *inquiry) noticeSecret() {
	hash := shownSecret(q.word)
	if q.secret == "" && slices.ContainsFunc(q.rows, func(r foundRow) bool { return strings.Contains(r.Name.Bucket, hash) }) {
		q.secret = q.word
	}
}

// withoutSecret returns the name of a client or a bucket, with a hash in place of the subject's API key.
func (q *inquiry) withoutSecret(name string) string {
	switch {
	case q.secret == "":
		return name
	case name == q.secret:
		return shownSecret(name)
	}
	pairs, _ := input.ParsePairs(name) // a tag ends them
	for _, pair := range pairs {
		if pair.Value == q.secret {
			hidden := input.Pair{Key: pair.Key, Value: shownSecret(pair.Value)}
			name = strings.ReplaceAll(name, input.FormatPairs([]input.Pair{pair}), input.FormatPairs([]input.Pair{hidden}))
		}
	}
	return name
}

// keyNote says whose key the subject is, or returns "".
func (q *inquiry) keyNote() string {
	if _, ok := q.view.Records().Get(q.client()); !ok || q.secret == "" && !q.typedKey {
		return ""
	}
	note := "It is an API key of the client " + display.Readable(q.client()) + "."
	if q.typedKey {
		return "No record has this name. " + note + " A name can stay in the history of a shell or a browser, " +
			"so give a key with --api-key-file, or in the page's field API key."
	}
	return note
}

// findByKey answers the page's form for an API key with a redirect to its client.
func (p *page) findByKey(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4*policy.MaxAPIKey) // percent-encoding triples a byte
	holder := holderOf(p.server.policyView(), strings.TrimSpace(r.PostFormValue("api_key")))
	if holder == "" || !visitorOf(r).sees(holder) {
		p.render(w, r, "page.html", errNoHolder())
		return
	}
	http.Redirect(w, r, search{Client: holder}.url("/"), http.StatusSeeOther)
}
