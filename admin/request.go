package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"net/url"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/recordjson"
)

// This file reads the parts of a request that several routes share: its body, query parameters and conditions.

const largeBody = 64 << 10 // bytes

// inTurn runs one request with a large or chunked body at a time, because reading it takes a multiple of its size.
func (s *Server) inTurn(handle apiHandler) apiHandler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if r.ContentLength >= 0 && r.ContentLength <= largeBody {
			return handle(w, r)
		}
		s.turn <- struct{}{}
		defer func() { <-s.turn }()
		deadline := time.Now().Add(readTimeout)                     //nolint:forbidigo // a socket needs the real time
		_ = http.NewResponseController(w).SetReadDeadline(deadline) // fails only if the client has disconnected
		return handle(w, r)
	}
}

// readText is readBody for a parser that takes only UTF-8 without a byte order mark.
func (s *Server) readText(w http.ResponseWriter, r *http.Request, maxBytes int64) ([]byte, error) {
	body, err := s.readBody(w, r, maxBytes)
	if err != nil {
		return nil, err
	}
	text, err := yield.ReadAll(input.NewReader(bytes.NewReader(body)), len(body))
	if err != nil {
		return nil, problemf(http.StatusBadRequest, "the body cannot be read: %w", err)
	}
	return text, nil
}

// readBody reads the request body. It fails with status 413 if the body exceeds maxBytes.
func (s *Server) readBody(w http.ResponseWriter, r *http.Request, maxBytes int64) ([]byte, error) {
	expected := min(max(r.ContentLength, 512), maxBytes) // only one request at a time reserves much; see inTurn
	body, err := yield.ReadAll(http.MaxBytesReader(w, r.Body, maxBytes), int(expected))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, problemf(http.StatusRequestEntityTooLarge, "the body must be at most %d bytes", maxBytes)
	}
	if err != nil {
		return nil, problemf(http.StatusBadRequest, "the body cannot be read: %w", err)
	}
	return body, nil
}

// readObject decodes a JSON body into object. complete then reports whether it has all required fields.
func (s *Server) readObject(w http.ResponseWriter, r *http.Request, object any, complete func() bool, example string) error {
	text, err := s.readText(w, r, maxFormBody)
	switch {
	case !sendsJSON(r):
		return problemf(http.StatusUnsupportedMediaType, "Content-Type must be application/json")
	case err == nil && (!decodeObject(text, object) || !complete()):
		return errors.New("the body must be like " + example)
	}
	return err
}

// decodeObject reports whether text is one JSON object, with only the fields of the struct that it fills.
func decodeObject(text []byte, fields any) bool {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	isObject := bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) // Decode also accepts null
	return isObject && decoder.Decode(fields) == nil && !decoder.More()
}

// readJSON passes the body of r to read, which must read one value.
func (s *Server) readJSON(w http.ResponseWriter, r *http.Request, read func(recordjson.Reader) error) error {
	text, err := s.readText(w, r, maxRecordsBody)
	if err != nil {
		return err
	}
	body := recordjson.NewReader(text)
	if err := read(body); err != nil {
		return err
	}
	return body.End()
}

// readForm returns the fields of a posted form.
func (s *Server) readForm(w http.ResponseWriter, r *http.Request) (url.Values, error) {
	text, err := s.readBody(w, r, 4*policy.MaxValue) // percent-encoding triples a byte
	form, badForm := url.ParseQuery(string(text))
	return form, cmp.Or(err, badForm, refuseDryRun(r))
}

// sendsJSON reports whether r has the content type of JSON, which a page of another site cannot send.
func sendsJSON(r *http.Request) bool {
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return mediaType == "application/json"
}

// boolParameter reads a query parameter that defaults to false. It refuses a parameter with an empty
// value or a misspelled name, because ignoring dry_run or keep could delete policies by mistake.
func boolParameter(r *http.Request, name string) (bool, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return false, problemf(http.StatusBadRequest, "the query must look like dry_run=true&keep=true: %w", err)
	}
	for given := range query {
		if given != name && input.Nearest(given, name) != "" {
			return false, problemf(http.StatusBadRequest, "there is no parameter %q; did you mean %s?", given, name)
		}
	}
	if !query.Has(name) {
		return false, nil
	}
	value, err := input.Bool(query.Get(name))
	if err != nil {
		return false, problemf(http.StatusBadRequest, "%s must be true or false, got %q", name, query.Get(name))
	}
	return value, nil
}

// countParameter returns the query parameter count, or usual if there is none.
func countParameter(r *http.Request, usual, most int64) (int64, error) {
	text := r.FormValue("count")
	if text == "" {
		return usual, nil
	}
	count, err := input.Int(text)
	if err != nil || count < 1 || count > most {
		return 0, problemf(http.StatusBadRequest, "count must be 1 to %d, got %q", most, text)
	}
	return count, nil
}

func refuseDryRun(r *http.Request) error {
	if r.URL.Query().Has("dry_run") {
		return problemf(http.StatusBadRequest, "only PATCH %s takes dry_run", recordsPath)
	}
	return nil
}

// refuseConditions is for requests that have no version to compare.
func refuseConditions(r *http.Request) error {
	if r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != "" {
		return errors.New("this request takes neither If-Match nor If-None-Match")
	}
	return nil
}

func refuseQuery(r *http.Request) error {
	if r.URL.RawQuery != "" {
		return errors.New("this route takes no parameters, and has no dry run")
	}
	return nil
}
