package admin

import (
	"cmp"
	"errors"
	"fmt"
	"mime"
	"net/http"

	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/internal/ops"
	"github.com/rlserver/rlserver/internal/recordjson"
	"github.com/rlserver/rlserver/policy"
)

const grantPath = "/v1/grant"

// putGrant sets the grant of the client and the policy in the path: {"units": 5000}.
func (h recordHandlers) putGrant(w http.ResponseWriter, r *http.Request, entry *auditEntry) error {
	g := adminapi.Grant{Client: r.PathValue("name"), Policy: r.PathValue("policy")}
	var err error
	if g.Units, err = h.readGrant(w, r, `{"units": 5000}`, nil); err != nil {
		return err
	}
	return h.grant(w, r, g, entry)
}

// postGrant sets the grant in the body, an adminapi.Grant.
func (h recordHandlers) postGrant(w http.ResponseWriter, r *http.Request, entry *auditEntry) error {
	if mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); mediaType != "application/json" {
		// A form on another site cannot send this type.
		return problemf(http.StatusUnsupportedMediaType, "Content-Type must be application/json")
	}
	const example = `{"client": "acme", "policy": "monthly", "units": 5000}`
	var g adminapi.Grant
	units, err := h.readGrant(w, r, example, map[string]*string{"client": &g.Client, "policy": &g.Policy})
	if err != nil {
		return err
	}
	g.Units = units
	return h.grant(w, r, g, entry)
}

// readGrant reads a body like example. It returns the field units, and stores the others in texts.
func (h recordHandlers) readGrant(
	w http.ResponseWriter, r *http.Request, example string, texts map[string]*string,
) (int64, error) {
	errWant := fmt.Errorf("the body must be like %s, with a whole number", example)
	var units string
	err := h.readJSON(w, r, func(body recordjson.Reader) error {
		return body.Object(func(field string) error {
			text, err := body.Word()
			switch {
			case err == nil && field == "units":
				units = text
			case err == nil && texts[field] != nil:
				*texts[field] = text
			default:
				return errWant
			}
			return nil
		})
	})
	if err != nil {
		return 0, err
	}
	n, err := input.Int(units)
	if err != nil {
		return 0, errWant
	}
	return n, nil
}

// grant stores a grant, and responds with an adminapi.Granted.
func (h recordHandlers) grant(w http.ResponseWriter, r *http.Request, want adminapi.Grant, entry *auditEntry) error {
	if !visitorOf(r).sees(want.Client) {
		return errUnseenClient
	}
	if err := errors.Join(refuseDryRun(r), refuseConditions(r)); err != nil {
		return err
	}
	grants := ops.Grants{Policies: h.policies, Store: h.store, Now: h.policies.now}
	result, err := wait(r.Context(), func(done func(ops.Granted, error)) {
		grants.Set(want.Client, want.Policy, want.Units, done)
	})
	if result.Bucket != "" || errors.Is(err, policy.ErrOutcomeUnknown) { // it may have been stored
		entry.add("client", display.Readable(want.Client), "bucket", display.Readable(cmp.Or(result.Bucket, want.Policy)), "units", want.Units)
	}
	if err != nil {
		return err
	}
	text := fmt.Appendf(nil, `{"previous": %d, "end_ms": %d}`, result.Previous, result.End/1e6)
	writeJSON(w, http.StatusOK, withList(text, "warnings", result.Warnings))
	return nil
}
