package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/rlserver/rlserver/internal/display"
	"github.com/rlserver/rlserver/internal/recordjson"
	"github.com/rlserver/rlserver/internal/yamldoc"
	"github.com/rlserver/rlserver/policy"
)

// recordsPath is the path of the client records.
const recordsPath = "/v1/clients"

// Size limits of the API for records.
const (
	maxRecordsBody   = 4 << 20 // bytes in a request body
	maxListedRecords = 10_000  // records in one response
)

func (v Visitor) writesRecords() bool { return v.ManagesRecords || v.Role >= RoleAdmin }
func (v Visitor) readsRecords() bool  { return v.ManagesRecords || v.Role >= RoleReader }

// recordRoutes registers the API for records and grants. Only grantPath uses POST, which a form on
// another site could send.
func (s *Server) recordRoutes(mux *http.ServeMux) {
	h := recordHandlers{policyHandlers{s.cfg.Policies, s.cfg.Now, s.cfg.Log}, s.cfg.Records}
	const one, grant = recordsPath + "/{name}", recordsPath + "/{name}/grants/{policy}"
	read := func(pattern string, h apiHandler) { mux.Handle(pattern, s.require(Visitor.readsRecords, h)) }
	write := func(pattern, action string, h changeHandler) {
		mux.Handle(pattern, s.require(Visitor.writesRecords, s.audited(action, h)))
	}

	rejectOtherMethods(mux, recordsPath, "GET, HEAD, PATCH")
	read("GET "+recordsPath, h.list)
	write("PATCH "+recordsPath, "change clients", h.changeMany)
	rejectOtherMethods(mux, one, "GET, HEAD, PUT, PATCH, DELETE")
	read("GET "+one, named(h.get))
	write("PUT "+one, "set client", h.logName(named(h.change)))
	write("PATCH "+one, "change client", h.logName(named(h.change)))
	write("DELETE "+one, "delete client", h.logName(named(h.delete)))
	rejectOtherMethods(mux, grant, "PUT")
	write("PUT "+grant, "grant", h.putGrant)
	rejectOtherMethods(mux, grantPath, "POST")
	write("POST "+grantPath, "grant", h.postGrant)
}

// named passes the client's name in the path to handle, if the user's key patterns allow it.
func named(handle func(w http.ResponseWriter, r *http.Request, name string) error) apiHandler {
	return func(w http.ResponseWriter, r *http.Request) error {
		name := r.PathValue("name")
		if !visitorOf(r).sees(name) {
			return errUnseenClient
		}
		if err := refuseDryRun(r); err != nil {
			return err
		}
		return handle(w, r, name)
	}
}

func refuseDryRun(r *http.Request) error {
	if r.URL.Query().Has("dry_run") {
		return problemf(http.StatusBadRequest, "only PATCH %s takes dry_run", recordsPath)
	}
	return nil
}

// logName names the client of the path in the log. After a failure it does so only if the client has a
// record, because the name may be a misplaced API key.
func (h recordHandlers) logName(change apiHandler) changeHandler {
	return func(w http.ResponseWriter, r *http.Request, entry *auditEntry) error {
		err := change(w, r)
		name := r.PathValue("name")
		if _, exists := h.policies.View().Records().Get(name); exists || err == nil {
			entry.add("client", display.Readable(name))
		}
		return err
	}
}

var errUnseenClient = problemf(http.StatusForbidden, "the key patterns of this user do not allow this client's name")

type recordHandlers struct {
	policies policyHandlers
	store    policy.RecordStore
}

// list responds with one page of the records that the user sees, as policyHandlers.list does:
// {"clients": [...], "next": "..."}. With ?latest=true it includes every change made through any node.
func (h recordHandlers) list(w http.ResponseWriter, r *http.Request) error {
	page, err1 := newListing(r, "clients", maxListedRecords)
	latest, err2 := boolParameter(r, "latest")
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	view := h.policies.View()
	if latest {
		var err error
		if view, err = wait(r.Context(), h.policies.Latest); err != nil {
			return err
		}
	}
	visitor, now := visitorOf(r), h.policies.now()
	for record := range view.Records().From(r.FormValue("from")) {
		if !visitor.sees(record.Name) {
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

func (h recordHandlers) get(w http.ResponseWriter, _ *http.Request, name string) error {
	record, ok := h.policies.View().Records().Get(name)
	if !ok {
		return errNoSuchRecord
	}
	h.writeRecord(w, http.StatusOK, &record, nil)
	return nil
}

// errNoSuchRecord does not quote the name, which may be an API key that someone tried to look up.
var errNoSuchRecord = problemf(http.StatusNotFound, "this client has no record; GET %s lists them", recordsPath)

func (h recordHandlers) writeRecord(w http.ResponseWriter, status int, record *policy.Record, warnings []string) {
	setETag(w, record.Version)
	text := appendRecord(nil, record, h.policies.View(), h.policies.now())
	writeJSON(w, status, withList(text, "warnings", warnings))
}

// change replaces a record (PUT), or changes the fields that the body names (PATCH). Both create a
// missing record.
func (h recordHandlers) change(w http.ResponseWriter, r *http.Request, name string) error {
	var c policy.RecordChange
	err := h.readJSON(w, r, func(body recordjson.Reader) (err error) {
		c, err = body.Change()
		return err
	})
	switch {
	case err != nil:
		return err
	case c.Name != "" && c.Name != name:
		return problemf(http.StatusBadRequest, "name must be that in the path, or left out")
	case c.Delete:
		return problemf(http.StatusBadRequest, "delete is only for PATCH %s; use the method DELETE", recordsPath)
	}
	c.Name = name
	c.Replace = c.Replace || r.Method == http.MethodPut
	result, err := h.changeOne(r, c)
	if err != nil {
		return err
	}
	record, ok := h.policies.View().Records().Get(name)
	if !ok { // it was deleted meanwhile
		record = policy.Record{Name: name, Version: result.Version}
	}
	status := http.StatusCreated
	if result.Existed {
		status = http.StatusOK
	}
	h.writeRecord(w, status, &record, h.policies.View().RecordWarnings([]policy.RecordChange{c}))
	return nil
}

func (h recordHandlers) delete(w http.ResponseWriter, r *http.Request, name string) error {
	result, err := h.changeOne(r, policy.RecordChange{Name: name, Delete: true})
	if err != nil {
		return err
	}
	if !result.Existed {
		return errNoSuchRecord
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// changeOne makes a change, on the condition in the headers of r.
func (h recordHandlers) changeOne(r *http.Request, c policy.RecordChange) (_ policy.RecordResult, err error) {
	if c.IfVersion, err = wantedVersion(r); err != nil {
		return policy.RecordResult{}, err
	}
	if err := c.Check(); err != nil {
		return policy.RecordResult{}, err
	}
	return h.write(r.Context(), []policy.RecordChange{c})
}

func (h recordHandlers) write(ctx context.Context, changes []policy.RecordChange) (policy.RecordResult, error) {
	return wait(ctx, func(done func(policy.RecordResult, error)) { h.store.ChangeRecords(changes, done) })
}

// refuseConditions is for requests that have no version to compare.
func refuseConditions(r *http.Request) error {
	if r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != "" {
		return errors.New("this request takes neither If-Match nor If-None-Match")
	}
	return nil
}

// readJSON passes the body of r to read, which must read one value.
func (h recordHandlers) readJSON(w http.ResponseWriter, r *http.Request, read func(recordjson.Reader) error) error {
	text, err := h.policies.readBody(w, r, maxRecordsBody)
	if err != nil {
		return err
	}
	body := recordjson.NewReader(text)
	if err := read(body); err != nil {
		return err
	}
	return body.End()
}
