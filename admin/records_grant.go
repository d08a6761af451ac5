package admin

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy/recordjson"
)

const grantPath = "/v1/grant"

// readGrant reads the grant in the body of a POST, or in the path and the body of a PUT.
func (s *Server) readGrant(w http.ResponseWriter, r *http.Request) (adminapi.Grant, error) {
	g := adminapi.Grant{Client: r.PathValue("name"), Policy: r.PathValue("policy")}
	example, texts := `{"units": 5000}`, map[string]*string{}
	if r.Method == http.MethodPost {
		if !sendsJSON(r) {
			return g, problemf(http.StatusUnsupportedMediaType, "Content-Type must be application/json")
		}
		example = `{"client": "acme", "policy": "monthly", "units": 5000}`
		texts = map[string]*string{"client": &g.Client, "policy": &g.Policy}
	}
	errWant := fmt.Errorf("the body must be like %s, with a whole number", example)
	var units string
	err := s.readJSON(w, r, func(body recordjson.Reader) error {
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
		return g, err
	}
	if g.Units, err = input.Int(units); err != nil {
		return g, errWant
	}
	return g, errors.Join(refuseDryRun(r), refuseConditions(r))
}

// grant stores a grant, and responds with an adminapi.Granted.
func (s *Server) grant(w http.ResponseWriter, r *http.Request) error {
	g, err := s.readGrant(w, r)
	if err != nil {
		return s.ops.Refuse(s.caller(r), ops.Grant, g.Client, err)
	}
	result, err := ops.Wait(r.Context(), func(done func(ops.Granted, error)) {
		s.ops.Grant(s.caller(r), s.ops.StoredName(r.Context(), s.caller(r), g.Client), g.Policy, g.Units, done)
	})
	if err != nil {
		return err
	}
	text := fmt.Appendf(nil, `{"previous": %d, "end_ms": %d}`, result.Previous, result.End/1e6)
	writeJSON(w, http.StatusOK, withList(text, "warnings", result.Warnings))
	return nil
}
