package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// topSubject returns the subject that finds exactly the bucket of a row of RL.TOP.
func topSubject(top activity.Top) adminapi.Subject {
	if top.Policy == "" {
		return adminapi.Subject{Key: top.Bucket}
	}
	return adminapi.Subject{Client: top.Client, Policy: top.Policy, Bucket: top.Bucket}
}

func searchOf(r *http.Request) adminapi.Subject {
	s := adminapi.SubjectOf(r.URL.Query())
	s.Endpoint = strings.TrimSpace(s.Endpoint)
	return s
}

// typedKeyParameter tells a refresh that the client was found by a typed API key, which no URL may repeat.
const typedKeyParameter = "typed_key"

// pageSearch is searchOf for the status page, whose search box takes any word. A range stays a client in the
// forms of a client that has such a name, and in their results.
func (s *Server) pageSearch(r *http.Request) ops.Question {
	typed := r.Method != http.MethodPost && r.URL.Path == "/" && !r.URL.Query().Has("done")
	subject, typedKey := s.ops.ReadTyped(s.caller(r), searchOf(r), typed)
	refreshesKey := r.URL.Path == "/live" && r.URL.Query().Has(typedKeyParameter)
	return ops.Question{Subject: subject, TypedKey: typedKey || refreshesKey, ByForm: true}
}

// editable returns the search without the values that a text field cannot hold. A browser would
// change them, and the next search would explain another client.
func editable(s adminapi.Subject) *adminapi.Subject {
	s.Client = cmp.Or(s.Client, s.Range)
	for _, value := range []*string{&s.Client, &s.Tier, &s.Endpoint, &s.Attrs} {
		if display.Readable(*value) != strings.ReplaceAll(*value, `\`, `\\`) {
			*value = ""
		}
	}
	return &s
}

// questionOf reads the subject of a request to the API or of a form.
func questionOf(r *http.Request) (ops.Question, error) {
	key, err := url.QueryUnescape(r.Header.Get(adminapi.KeyHeader))
	subject := searchOf(r)
	switch {
	case err != nil, len(key) > policy.MaxAPIKey:
		err = fmt.Errorf("%s must be a percent-encoded key of at most %d bytes",
			adminapi.KeyHeader, policy.MaxAPIKey)
	case key != "" && subject.Client+subject.Bucket+subject.Key+subject.Range+subject.List != "":
		err = fmt.Errorf("%s stands in place of client, bucket, key, range and list",
			adminapi.KeyHeader)
	}
	return ops.Question{Subject: subject, APIKey: key}, err
}

// findPath is the route to which the status page posts an API key.
const findPath = clientPath + "find"

// findByKey answers the page's form for an API key with a redirect to its client.
func (s *Server) findByKey(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4*policy.MaxAPIKey) // percent-encoding triples a byte
	holder, err := s.ops.Holder(s.caller(r), strings.TrimSpace(r.PostFormValue("api_key")))
	if err != nil {
		s.render(w, r, "page.html", err)
		return
	}
	http.Redirect(w, r, adminapi.Subject{Client: holder}.URL("/"), http.StatusSeeOther)
}
