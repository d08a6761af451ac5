package admin

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
)

// The routes of the forms Grant and Change plan. Those of the API take only JSON, which a form cannot send.
const (
	grantFormPath = clientPath + "grant"
	planFormPath  = clientPath + "plan"
)

// grantByForm stores a grant, unless that has changed since the form was shown. Changed in its result is the units
// of the grant that it has replaced.
func (s *Server) grantByForm(w http.ResponseWriter, r *http.Request, action ops.Action) (adminapi.ActionResult, error) {
	caller, client := s.caller(r), searchOf(r).Client
	form, err := s.readForm(w, r)
	units, badUnits := input.Int(form.Get("units"))
	if err == nil && badUnits != nil {
		err = fmt.Errorf("units must be a whole number, such as 5000, got %.40q", form.Get("units"))
	}
	if err != nil {
		return adminapi.ActionResult{}, s.ops.Refuse(caller, action, client, err)
	}
	shown, _ := input.Int(form.Get("granted")) // without it, the form replaces no grant
	granted, err := ops.Wait(r.Context(), func(done func(ops.Granted, error)) {
		s.ops.Grant(caller, s.ops.StoredName(r.Context(), caller, client), form.Get("quota"), units, &shown, done)
	})
	return adminapi.ActionResult{Changed: granted.Previous}, err
}

// changePlanByForm sets the tier of a record, unless the record has changed since the form was shown.
func (s *Server) changePlanByForm(w http.ResponseWriter, r *http.Request, action ops.Action) (adminapi.ActionResult, error) {
	caller, client := s.caller(r), searchOf(r).Client
	form, err := s.readForm(w, r)
	version, badVersion := strconv.ParseUint(form.Get("version"), 10, 64)
	if err == nil && (badVersion != nil || !form.Has("plan")) {
		err = errors.New("the form lacks the plan or the record's version; use the button Change plan of a client")
	}
	if err != nil {
		return adminapi.ActionResult{}, s.ops.Refuse(caller, action, client, err)
	}
	change := policy.RecordChange{Name: client, Tier: new(form.Get("plan")), IfVersion: &version}
	_, err = ops.Wait(r.Context(), func(done func(ops.ChangedRecord, error)) { s.ops.ChangeRecord(caller, change, done) })
	if err != nil && statusOf(err) == http.StatusPreconditionFailed {
		err = fmt.Errorf("the record has changed since the page was loaded, so check it and choose again: %w", err)
	}
	return adminapi.ActionResult{}, err
}
