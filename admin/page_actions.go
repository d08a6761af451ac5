package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
)

// clientPath is the prefix of the routes to which the forms of release 0.2.0 post.
const clientPath = "/client/"

const maxFormBody = 1 << 10 // bytes

// action changes a subject. It returns the number of changed policies or buckets, even after an error.
type action func(ctx context.Context, q *inquiry, body *adminapi.BlockRequest, entry *auditEntry) (int64, error)

// actionRoutes registers the routes that take a subject, and the one that asks for an admin's password.
func (p *page) actionRoutes(mux *http.ServeMux) {
	s := p.server
	rejectOtherMethods(mux, adminapi.ExplainPath, "GET, HEAD")
	mux.Handle("GET "+adminapi.ExplainPath, s.requireRole(RoleReader, apiHandler(s.explain)))
	for route, do := range map[string]action{
		adminapi.BlockPath: blockAction, adminapi.UnblockPath: unblockAction, adminapi.ResetPath: resetAction,
	} {
		name := path.Base(route)
		rejectOtherMethods(mux, route, "POST")
		mux.Handle("POST "+route, s.requireRole(RoleAdmin, p.post(name, do)))
		mux.Handle("POST "+clientPath+name, s.requireRole(RoleAdmin, p.post(name, do)))
	}
	mux.Handle("POST "+findPath, s.requireRole(RoleReader, http.HandlerFunc(p.findByKey)))
	mux.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) {
		// A browser asks for another password only after a 401, so a reader must not get 403 here.
		if visitor, hasCredentials := s.permissions(r); visitor.Role < RoleAdmin {
			s.challenge(w, r, hasCredentials && visitor.Role == RoleNobody, "the name and password of a user with @admin are required")
			return
		}
		http.Redirect(w, r, searchOf(r).url("/"), http.StatusSeeOther)
	})
}

// managesClients reports whether the status page can explain, block and reset clients.
func (s *Server) managesClients() bool { return s.cfg.Policies != nil && s.cfg.Clients != nil }

// postsAction reports whether r is a POST that asks for a block, an unblock, a reset or the client of a key.
func (s *Server) postsAction(r *http.Request) bool {
	routes := []string{adminapi.BlockPath, adminapi.UnblockPath, adminapi.ResetPath}
	return s.managesClients() && r.Method == http.MethodPost &&
		(strings.HasPrefix(r.URL.Path, clientPath) || slices.Contains(routes, r.URL.Path))
}

// postsForm is like postsAction, but false for JSON, which a page of another site cannot send.
func (s *Server) postsForm(r *http.Request) bool {
	if !s.postsAction(r) {
		return false
	}
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return mediaType != "application/json" || strings.HasPrefix(r.URL.Path, clientPath)
}

func (s *Server) explain(w http.ResponseWriter, r *http.Request) error {
	q, err := s.inquiryOf(r)
	if err != nil {
		return err
	}
	if err := q.findNow(r.Context()); err != nil {
		return err
	}
	text, _ := json.Marshal(q.explanation()) // strings and integers cannot fail
	writeJSON(w, http.StatusOK, text)
	return nil
}

// findNow is find with the current policies and a report of its own.
func (q *inquiry) findNow(ctx context.Context) error {
	cfg := &q.server.cfg
	var report activity.Report
	if cfg.Activity != nil {
		report = cfg.Activity.Gather(ctx, "")
	}
	q.view, q.now = cfg.Policies.View(), cfg.Now()
	err := q.find(ctx, &report)
	if err != nil && cfg.Node.Ready() != nil {
		return &problem{http.StatusServiceUnavailable, err}
	}
	return err
}

// post returns a handler that runs and logs an action. After a form's success it redirects to the
// subject's page, so that a reload does not repeat the action.
func (p *page) post(name string, do action) apiHandler {
	s := p.server
	return func(w http.ResponseWriter, r *http.Request) error {
		var entry auditEntry
		q, changed, err := s.act(w, r, do, &entry)
		s.audit(r, name, err, entry.attrs...)
		switch form := s.postsForm(r); {
		case form && err != nil:
			p.render(w, r, "page.html", fmt.Errorf("%s failed: %w", name, err))
		case form:
			subject, _ := s.pageSearch(r)
			next := fmt.Sprintf("%s&done=%s&n=%d%s", subject.url("/"), name, changed, refilledQuery(q.refilled))
			http.Redirect(w, r, next, http.StatusSeeOther)
		case err != nil:
			return err
		default:
			result := adminapi.ActionResult{Changed: changed, Buckets: q.refilled, BlockOutcome: q.blocked}
			if q.findNow(r.Context()) == nil {
				result.After = new(q.explanation())
			}
			result.Messages = q.result(name, changed)
			text, _ := json.Marshal(result) // strings and integers cannot fail
			writeJSON(w, http.StatusOK, text)
		}
		return nil
	}
}

// act reads the subject and the body of r, and runs an action.
func (s *Server) act(w http.ResponseWriter, r *http.Request, do action, entry *auditEntry) (*inquiry, int64, error) {
	q, err := s.inquiryOf(r)
	if err != nil {
		return nil, 0, err
	}
	defer func() { entry.attrs = append(q.logged(), entry.attrs...) }()
	if err := cmp.Or(s.refuseOnGateway(), refuseDryRun(r)); err != nil {
		return nil, 0, err
	}
	body, err := s.readAction(w, r)
	if err != nil {
		return nil, 0, err
	}
	if q.byForm = s.postsForm(r); q.byForm {
		q.confirmed = r.PostFormValue("used")
	}
	if path.Base(r.URL.Path) == path.Base(adminapi.ResetPath) {
		if err := checkResetQuery(r.URL.RawQuery); err != nil {
			return nil, 0, err
		}
	}
	changed, err := do(r.Context(), q, body, entry)
	return q, changed, err
}

// logged returns the subject's attributes for the log.
func (q *inquiry) logged() []any {
	name := display.Readable(q.withoutSecret(cmp.Or(q.client(), q.name)))
	if q.kind == kindClient || q.kind == kindAddress {
		return []any{"client", name}
	}
	return []any{q.kind, name}
}

func (s *Server) readAction(w http.ResponseWriter, r *http.Request) (*adminapi.BlockRequest, error) {
	var body adminapi.BlockRequest
	if s.postsForm(r) {
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBody)
		body.For = cmp.Or(r.PostFormValue("for"), " ") // a form cannot block for good
		body.Shorten = r.PostFormValue(adminapi.ShortenParameter) != ""
		return &body, nil
	}
	text, err := policyHandlers{now: s.cfg.Now}.readBody(w, r, maxSetBody)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	var fields any = &body
	if r.URL.Path != adminapi.BlockPath {
		fields = &struct{}{} // an unblock that ignored addresses would delete the whole list
	}
	isObject := bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) // Decode also accepts null
	if !isObject || decoder.Decode(fields) != nil || decoder.More() {
		return nil, problemf(http.StatusBadRequest,
			`the body must be {}, or for a block like {"for": "1h", "addresses": ["192.0.2.7"]}`)
	}
	return &body, readBlockOptions(r, &body)
}

// refuseOnGateway fails on a gateway, from which members accept no changes.
func (s *Server) refuseOnGateway() error {
	cluster := s.cfg.Node.Snapshot().Cluster
	if cluster.Mode != "gateway" {
		return nil
	}
	var members []string
	for _, m := range cluster.Members {
		members = append(members, display.Readable(strings.TrimSuffix(m.Name+" at "+m.Addr, " at ")))
	}
	return problemf(http.StatusBadRequest,
		"a gateway cannot block, unblock or reset; use the --admin-addr of a member (%s)",
		cmp.Or(strings.Join(members, ", "), "none is known yet"))
}

func unblockAction(ctx context.Context, q *inquiry, _ *adminapi.BlockRequest, entry *auditEntry) (int64, error) {
	deleted, err := q.unblock(ctx)
	entry.addNames("deleted", deleted)
	return int64(len(deleted)), err
}
