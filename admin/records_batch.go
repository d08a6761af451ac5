package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/recordjson"
)

// changeRecords makes a list of changes, and responds with {"refused": []}. With ?dry_run=true it changes
// nothing, and lists the changes that the user may not make.
func (s *Server) changeRecords(w http.ResponseWriter, r *http.Request) error {
	dryRun, badQuery := boolParameter(r, "dry_run")
	changes, err := s.readChanges(w, r)
	if err = cmp.Or(badQuery, refuseConditions(r), err); err != nil {
		if dryRun {
			return err
		}
		return s.ops.Refuse(s.caller(r), ops.ChangeClients, "", err)
	}
	result, err := s.ops.ChangeRecords(r.Context(), s.caller(r), changes, dryRun)
	if err != nil {
		return err
	}
	list, _ := json.Marshal(notNull(result.Refused)) // encoding strings and ints cannot fail
	text := withList(fmt.Appendf(nil, `{"refused": %s}`, list), "unchanged", result.Unchanged)
	writeJSON(w, http.StatusOK, withList(text, "warnings", result.Warnings))
	return nil
}

func (s *Server) readChanges(w http.ResponseWriter, r *http.Request) (all []policy.RecordChange, err error) {
	const shortChange = 32 // bytes
	all = make([]policy.RecordChange, 0, min(r.ContentLength/shortChange, policy.MaxRecordChanges))
	err = s.readJSON(w, r, func(body recordjson.Reader) error {
		var slice yield.Slice
		return body.List(func() error {
			slice.Check()
			if len(all) == policy.MaxRecordChanges {
				return fmt.Errorf("a request may have at most %d changes", policy.MaxRecordChanges)
			}
			c, err := body.Change()
			if err == nil {
				err = c.Check()
			}
			if err != nil {
				return fmt.Errorf("change %d: %w", len(all)+1, err)
			}
			all = append(all, c)
			return nil
		})
	})
	return all, err
}
