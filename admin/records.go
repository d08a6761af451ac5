package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/recordjson"
)

// recordsPath is the path of the client records.
const recordsPath = "/v1/clients"

// Size limits of the API for records.
const (
	maxRecordsBody   = 4 << 20 // bytes in a request body
	maxListedRecords = 10_000  // records in one response
)

func refuseDryRun(r *http.Request) error {
	if r.URL.Query().Has("dry_run") {
		return problemf(http.StatusBadRequest, "only PATCH %s takes dry_run", recordsPath)
	}
	return nil
}

// listRecords responds with one page of the records that the user sees, as listPolicies does:
// {"clients": [...], "next": "..."}. With ?latest=true it includes every change made through any node.
func (s *Server) listRecords(w http.ResponseWriter, r *http.Request) error {
	page, err1 := newListing(r, "clients", maxListedRecords)
	latest, err2 := boolParameter(r, "latest")
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	view := s.ops.View()
	if latest {
		var err error
		if view, err = ops.Wait(r.Context(), s.ops.Policies.Latest); err != nil {
			return err
		}
	}
	caller, now := s.caller(r), s.ops.Now()
	var slice yield.Slice
	for record := range view.Records().From(r.FormValue("from")) {
		slice.Check()
		if !caller.Sees(record.Name) {
			continue
		}
		if !page.add(record.Name, func(b []byte) []byte { return appendRecord(b, &record, view, now) }) {
			break
		}
	}
	page.write(w)
	return nil
}

// appendRecord appends a record as JSON, with its grants that have not ended.
func appendRecord(b []byte, record *policy.Record, view *policy.View, now int64) []byte {
	b = recordjson.AppendRecord(append(b, '{'), "name", record)
	b = strconv.AppendUint(append(b, `, "version": `...), record.Version, 10)
	before, after := `, "grants": [`, "}"
	for _, g := range view.Records().Grants(record.Name) {
		if g.End > now {
			b = yamldoc.AppendJSONString(append(b, before+`{"bucket": `...), g.Bucket)
			b = fmt.Appendf(b, `, "units": %d, "end_ms": %d}`, g.Units, g.End/1e6)
			before, after = ", ", "]}"
		}
	}
	return append(b, after...)
}

func (s *Server) getRecord(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("name")
	if err := cmp.Or(s.caller(r).CheckName(name), refuseDryRun(r)); err != nil {
		return err
	}
	record, ok := s.ops.View().Records().Get(name)
	if !ok {
		return withListHint(r, ops.ErrNoRecord)
	}
	s.writeRecord(w, http.StatusOK, &record, nil)
	return nil
}

func (s *Server) writeRecord(w http.ResponseWriter, status int, record *policy.Record, warnings []string) {
	setETag(w, record.Version)
	text := appendRecord(nil, record, s.ops.View(), s.ops.Now())
	writeJSON(w, status, withList(text, "warnings", warnings))
}

// changeRecord deletes a record, replaces it (PUT), or changes the fields that the body names (PATCH). The last
// two create a missing record.
func (s *Server) changeRecord(w http.ResponseWriter, r *http.Request) error {
	caller := s.caller(r)
	c, err := s.readChange(w, r)
	c.Name = r.PathValue("name")
	c.Replace = c.Replace || r.Method == http.MethodPut
	c.Delete = r.Method == http.MethodDelete
	if err != nil {
		return s.ops.Refuse(caller, ops.ActionOf(&c), c.Name, cmp.Or(caller.CheckName(c.Name), err))
	}
	result, err := ops.Wait(r.Context(), func(done func(ops.ChangedRecord, error)) { s.ops.ChangeRecord(caller, c, done) })
	if err != nil {
		return withListHint(r, err)
	}
	if c.Delete {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	record, ok := s.ops.View().Records().Get(c.Name)
	if !ok { // it was deleted meanwhile
		record = policy.Record{Name: c.Name, Version: result.Version}
	}
	s.writeRecord(w, createdIf(!result.Existed), &record, result.Warnings)
	return nil
}

// readChange reads the body of r, and the condition in its headers.
func (s *Server) readChange(w http.ResponseWriter, r *http.Request) (c policy.RecordChange, err error) {
	if err = refuseDryRun(r); err == nil && r.Method != http.MethodDelete {
		err = s.readJSON(w, r, func(body recordjson.Reader) (err error) {
			c, err = body.Change()
			return err
		})
	}
	switch {
	case err != nil:
	case c.Name != "" && c.Name != r.PathValue("name"):
		err = errors.New("name must be that in the path, or left out")
	case c.Delete:
		err = fmt.Errorf("delete is only for PATCH %s; use the method DELETE", recordsPath)
	default:
		c.IfVersion, err = wantedVersion(r)
	}
	return c, err
}

// refuseConditions is for requests that have no version to compare.
func refuseConditions(r *http.Request) error {
	if r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != "" {
		return errors.New("this request takes neither If-Match nor If-None-Match")
	}
	return nil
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
