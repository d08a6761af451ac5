package admin

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"net/url"

	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/internal/yamldoc"
	"github.com/rlserver/rlserver/policy"
)

// replace replaces the whole policy set and responds with the changes and any warnings: {"changes":
// ["+ ...", ...]}. With ?dry_run=true it only reports what would change. With ?keep=true it keeps
// the existing policies that the request does not list. Temporary policies stay as they are, and the
// field "temporary" says so.
func (h policyHandlers) replace(w http.ResponseWriter, r *http.Request, entry *auditEntry) error {
	put, err := h.readReplacement(w, r, maxSetBody)
	entry.dryRun = put.dryRun
	if err != nil {
		return err
	}
	set, found, err := policy.CheckSet(bytes.NewReader(put.body), h.Bounds())
	if err != nil {
		return problemf(http.StatusBadRequest, "%w", err)
	}
	latest, err := wait(r.Context(), h.Latest)
	if err != nil {
		return err
	}
	set, notes := latest.Applicable(set, h.now())
	changes := latest.Diff(set, put.keep)
	if put.dryRun { // the policies that stay may share a bucket with those of the file, or use up its scopes
		if _, err := latest.Apply(changes, 0); err != nil {
			return problemf(http.StatusBadRequest, "%w", err)
		}
	}
	found = append(found, latest.Conflicts(changes)...)
	logChanges(entry, changes)
	written, err := put.write(r.Context(), len(changes), func(done func(error)) { h.Replace(set, put.keep, done) })
	if err != nil {
		return err
	}
	var warnings []string
	for _, warning := range found {
		warnings = append(warnings, warning.String())
		if written {
			h.warn(warning.Policy, warning.Text)
		}
	}
	text := []byte(`{"changes": [`)
	for i, change := range changes {
		if i > 0 {
			text = append(text, ',')
		}
		text = yamldoc.AppendJSONString(append(text, '\n'), change.String())
	}
	text = withList(append(text, "\n]}"...), "temporary", notes)
	writeJSON(w, http.StatusOK, withList(text, "warnings", warnings))
	return nil
}

// logChanges adds the names of the policies to entry. Their conditions may hold API keys.
func logChanges(entry *auditEntry, changes []policy.Change) {
	var added, changed, deleted []string
	for _, c := range changes {
		switch {
		case c.Old == nil:
			added = append(added, c.Name)
		case c.New == nil:
			deleted = append(deleted, c.Name)
		default:
			changed = append(changed, c.Name)
		}
	}
	entry.addDiff(added, changed, deleted)
}

// replacement is a request that replaces all policies, or all of Envoy's domains.
type replacement struct {
	body         []byte
	dryRun, keep bool
}

// readReplacement reads the query parameters of r, and a body of at most maxBytes.
func (h policyHandlers) readReplacement(w http.ResponseWriter, r *http.Request, maxBytes int64) (replacement, error) {
	dryRun, err1 := boolParameter(r, "dry_run")
	keep, err2 := boolParameter(r, "keep")
	if err := cmp.Or(err1, err2); err != nil {
		return replacement{}, err
	}
	body, err := h.readBody(w, r, maxBytes)
	return replacement{body, dryRun, keep}, err
}

// write calls begin and waits for its result, unless the request is a dry run or has no changes. It
// reports whether it wrote.
func (put replacement) write(ctx context.Context, changes int, begin func(done func(error))) (bool, error) {
	if put.dryRun || changes == 0 {
		return false, nil
	}
	err := finish(ctx, begin)
	return err == nil, err
}

// finish is wait for an operation without a result.
func finish(ctx context.Context, begin func(done func(error))) error {
	_, err := wait(ctx, func(done func(struct{}, error)) { begin(func(err error) { done(struct{}{}, err) }) })
	return err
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
