package admin

import (
	"bytes"
	"cmp"
	"net/http"
	"net/url"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yamldoc"
	"github.com/rlserver/rlserver/ops"
)

// applyPolicies replaces the whole policy set and responds with the changes and any warnings: {"changes":
// ["+ ...", ...]}. With ?dry_run=true it only reports what would change. With ?keep=true it keeps
// the existing policies that the request does not list. Temporary policies and those of /v1/block and
// /v1/exempt stay as they are, and the field "temporary" says so.
func (s *Server) applyPolicies(w http.ResponseWriter, r *http.Request) error {
	put, err := s.readReplacement(w, r, ops.ApplyPolicies, maxSetBody)
	if err != nil {
		return err
	}
	result, err := s.ops.ApplyPolicies(r.Context(), s.caller(r), put)
	if err != nil {
		return err
	}
	text := []byte(`{"changes": [`)
	for i, change := range result.Changes {
		if i > 0 {
			text = append(text, ',')
		}
		text = yamldoc.AppendJSONString(append(text, '\n'), change.String())
	}
	text = withList(append(text, "\n]}"...), "temporary", result.Temporary)
	text = withList(text, "effects", result.Effects)
	writeJSON(w, http.StatusOK, withList(text, "warnings", result.Warnings))
	return nil
}

// readReplacement reads the query parameters of r, and a body of at most maxBytes.
func (s *Server) readReplacement(
	w http.ResponseWriter, r *http.Request, action ops.Action, maxBytes int64,
) (ops.Replacement, error) {
	dryRun, err1 := boolParameter(r, "dry_run")
	keep, err2 := boolParameter(r, "keep")
	body, err := s.readBody(w, r, maxBytes)
	if err = cmp.Or(err1, err2, err); err != nil && !dryRun {
		err = s.ops.Refuse(s.caller(r), action, "", err)
	}
	return ops.Replacement{File: bytes.NewReader(body), Keep: keep, DryRun: dryRun}, err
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
