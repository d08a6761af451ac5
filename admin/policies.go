package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/display"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/internal/yamldoc"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Policies gives access to the replicated policy set. Each write calls done exactly once, within a
// bounded time and from any goroutine. A write can fail with policy.ErrNotWritten,
// policy.ErrOutcomeUnknown, a *policy.VersionError or a validation error, possibly wrapped.
type Policies interface {
	// View returns this node's current policy set, which may lag behind the cluster. Latest passes
	// done a set that includes all earlier changes made through any node.
	View() *policy.View
	Latest(done func(*policy.View, error))
	// Set stores a policy and Delete removes one. If ifVersion is not nil, it must equal the
	// policy's current version; 0 means that the policy must not exist.
	Set(p *policy.Policy, ifVersion *uint64, done func(version uint64, err error))
	Delete(name string, ifVersion *uint64, done func(existed bool, err error))
	// Replace atomically stores all policies in set. It deletes all other policies unless keep is
	// true. It leaves temporary policies alone.
	Replace(set []*policy.Rule, keep bool, done func(err error))
	Bounds() limit.Bounds
}

// Size limits of the policy API.
const (
	maxSetBody    = input.MaxFile // bytes in a request body with a policy or a policy set
	maxListedSize = 4 << 20       // bytes in a response after which no further policy is added
	maxListed     = 1000          // policies in one response
	defaultListed = 100
)

// setTimeout is the response timeout for writing policies. The usual writeTimeout is too short to
// read and validate a large set or a long list.
const setTimeout = time.Minute

// policyRoutes registers the policy API, which includes Envoy's domains. Reading requires
// RoleReader, and writing RoleAdmin.
func (s *Server) policyRoutes(mux *http.ServeMux) {
	h := policyHandlers{s.cfg.Policies, s.cfg.Now, s.cfg.Log}
	route := func(pattern string, minRole Role, handler apiHandler) {
		mux.Handle(pattern, s.requireRole(minRole, handler))
	}
	rejectOtherMethods(mux, "/v1/policies", "GET, HEAD, PUT")
	route("GET /v1/policies", RoleReader, h.list)
	route("PUT /v1/policies", RoleAdmin, s.audited("apply policies", h.replace))
	if s.cfg.Domains != nil {
		envoy := envoyHandlers{h, s.cfg.Domains}
		rejectOtherMethods(mux, envoyPath, "GET, HEAD, PUT")
		route("GET "+envoyPath, RoleReader, envoy.export)
		route("PUT "+envoyPath, RoleAdmin, s.audited("apply domains", envoy.apply))
	}
	for path, parseRef := range map[string]func(*http.Request) policyRef{"/v1/policies/{name}": refByName, "/admin/policies/{client}": refByClient} {
		rejectOtherMethods(mux, path, "GET, HEAD, PUT, DELETE")
		route("GET "+path, RoleReader, func(w http.ResponseWriter, r *http.Request) error { return h.get(w, parseRef(r)) })
		route("PUT "+path, RoleAdmin, s.audited("set policy", withRef(parseRef, h.put)))
		route("DELETE "+path, RoleAdmin, s.audited("delete policy", withRef(parseRef, h.delete)))
	}
}

// withRef passes the policy that the path refers to to change, and names it in the log.
func withRef(
	parseRef func(*http.Request) policyRef, change func(http.ResponseWriter, *http.Request, policyRef) error,
) changeHandler {
	return func(w http.ResponseWriter, r *http.Request, entry *auditEntry) error {
		ref := parseRef(r)
		entry.add("policy", display.Readable(ref.name))
		return change(w, r, ref)
	}
}

// changesPolicies reports whether r targets the API for policies or records with a method other than GET
// or HEAD. It checks neither permissions nor whether the method is supported.
func (s *Server) changesPolicies(r *http.Request) bool {
	return s.cfg.Policies != nil && r.Method != http.MethodGet && r.Method != http.MethodHead &&
		(strings.HasPrefix(r.URL.Path, "/v1/policies") || strings.HasPrefix(r.URL.Path, "/admin/policies/") ||
			s.cfg.Domains != nil && r.URL.Path == envoyPath ||
			s.cfg.Backups != nil && r.URL.Path == restorePath ||
			s.cfg.Records != nil && (strings.HasPrefix(r.URL.Path, recordsPath) || r.URL.Path == grantPath))
}

// policyRef identifies the policy that a URL path refers to.
type policyRef struct {
	name   string
	client string // set if the path refers to the policy that applies only to this client
}

func refByName(r *http.Request) policyRef { return policyRef{name: r.PathValue("name")} }

// refByClient maps /admin/policies/{client} to the policy named "client:{client}", which overrides
// the limit for that one client.
func refByClient(r *http.Request) policyRef {
	client := r.PathValue("client")
	return policyRef{name: "client:" + client, client: client}
}

type policyHandlers struct {
	Policies

	now func() int64 // Unix nanoseconds
	log *slog.Logger
}

func (h policyHandlers) warn(name, warning string) {
	h.log.Warn("a policy may not work as intended", "policy", name, "warning", warning)
}

// list responds with one page of policies: {"policies": [...], "next": "..."}. The query parameter
// count is the page size, and from is the first name. A page with long lists ends earlier. "next" is
// the from value for the next page and is absent on the last page.
func (h policyHandlers) list(w http.ResponseWriter, r *http.Request) error {
	page, err := newListing(r, "policies", maxListed)
	if err != nil {
		return err
	}
	now := h.now()
	for rule := range h.View().From(r.FormValue("from")) {
		if !rule.Expired(now) && !page.add(rule.Name, rule.AppendJSON) {
			break
		}
	}
	page.write(w)
	return nil
}

func (h policyHandlers) get(w http.ResponseWriter, ref policyRef) error {
	rule := h.View().Active(ref.name, h.now())
	if rule == nil {
		return noSuchPolicy(ref)
	}
	writePolicy(w, http.StatusOK, rule, nil)
	return nil
}

func noSuchPolicy(ref policyRef) error {
	if ref.client != "" {
		return problemf(http.StatusNotFound, "client %q has no override; its policy would be named %q", ref.client, ref.name)
	}
	return problemf(http.StatusNotFound, "no policy is named %q; GET /v1/policies lists them", ref.name)
}

// put creates or updates one policy. The If-Match and If-None-Match headers make the write
// conditional on the policy's current version.
func (h policyHandlers) put(w http.ResponseWriter, r *http.Request, ref policyRef) error {
	ifVersion, err := wantedVersion(r)
	if err != nil {
		return err
	}
	body, err := h.readBody(w, r, maxSetBody)
	if err != nil {
		return err
	}
	rule, err := policy.ReadOne(body, ref.name, h.Bounds())
	if err != nil {
		return problemf(http.StatusBadRequest, "%w", err)
	}
	if ref.client != "" {
		if n := len(rule.Clients); n > 0 {
			return problemf(http.StatusBadRequest, "client must be %q or left out, got a list of %d; "+
				"PUT /v1/policies/{name} takes a list", ref.client, n)
		}
		if rule.Client != "" && rule.Client != ref.client {
			return problemf(http.StatusBadRequest, "client must be %q or left out, got %q", ref.client, rule.Client)
		}
		override := rule.Policy
		override.Client = ref.client
		if rule, err = policy.Compile(override, h.Bounds()); err != nil {
			return problemf(http.StatusBadRequest, "%w", err)
		}
	}
	if rule, err = rule.StartingAt(h.now()); err != nil {
		return problemf(http.StatusBadRequest, "%w", err)
	}
	view := h.View()
	if err := view.Check(rule); err != nil {
		return problemf(http.StatusBadRequest, "%w", err)
	}
	status := http.StatusOK
	if view.Active(ref.name, h.now()) == nil {
		status = http.StatusCreated
	}
	version, err := wait(r.Context(), func(done func(uint64, error)) { h.Set(&rule.Policy, ifVersion, done) })
	if err != nil {
		return err
	}
	warnings := view.Warnings(rule)
	for _, warning := range warnings {
		h.warn(rule.Name, warning)
	}
	writePolicy(w, status, rule.WithVersion(version), warnings)
	return nil
}

func (h policyHandlers) delete(w http.ResponseWriter, r *http.Request, ref policyRef) error {
	ifVersion, err := wantedVersion(r)
	if err != nil {
		return err
	}
	existed, err := wait(r.Context(), func(done func(bool, error)) { h.Delete(ref.name, ifVersion, done) })
	if err != nil {
		return err
	}
	if !existed {
		return noSuchPolicy(ref)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// wait starts an asynchronous operation and returns its result. If ctx ends first, it returns an
// error that wraps policy.ErrOutcomeUnknown.
func wait[T any](ctx context.Context, begin func(done func(T, error))) (T, error) {
	type outcome struct {
		result T
		err    error
	}
	results := make(chan outcome, 1)
	begin(func(result T, err error) { results <- outcome{result, err} })
	select {
	case o := <-results:
		return o.result, o.err
	case <-ctx.Done():
		var none T
		return none, fmt.Errorf("the client disconnected: %w", policy.ErrOutcomeUnknown)
	}
}

// wantedVersion returns the policy version that a conditional request requires: 7 for If-Match:
// "7", 0 for If-None-Match: *, and nil without either header.
func wantedVersion(r *http.Request) (*uint64, error) {
	match, none := r.Header.Get("If-Match"), r.Header.Get("If-None-Match")
	switch {
	case match == "" && none == "":
		return nil, nil
	case match == "" && none == "*":
		return new(uint64), nil
	case none == "":
		text, ok := strings.CutPrefix(match, `"`)
		text, ok2 := strings.CutSuffix(text, `"`)
		if version, err := strconv.ParseUint(text, 10, 63); err == nil && ok && ok2 && version > 0 {
			return &version, nil
		}
	}
	return nil, problemf(http.StatusBadRequest, `If-Match must be the ETag of a policy or record, such as "7", or If-None-Match must be *; not both`)
}

// readBody reads the request body. It fails with status 413 if the body exceeds maxBytes.
func (h policyHandlers) readBody(w http.ResponseWriter, r *http.Request, maxBytes int64) ([]byte, error) {
	// If extending the response deadline fails, the shorter writeTimeout applies.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(0, h.now()).Add(setTimeout))
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBytes))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, problemf(http.StatusRequestEntityTooLarge, "the body must be at most %d bytes", maxBytes)
	}
	if err != nil {
		return nil, problemf(http.StatusBadRequest, "the body cannot be read: %w", err)
	}
	return body, nil
}

// writePolicy responds with a policy as JSON and sets the ETag header to its version.
func writePolicy(w http.ResponseWriter, status int, rule *policy.Rule, warnings []string) {
	setETag(w, rule.Version)
	writeJSON(w, status, withList(rule.AppendJSON(nil), "warnings", warnings))
}

func setETag(w http.ResponseWriter, version uint64) {
	w.Header().Set("ETag", fmt.Sprintf("%q", strconv.FormatUint(version, 10)))
}

// withList adds a field with a list of strings to a JSON object, unless the list is empty.
func withList(object []byte, field string, list []string) []byte {
	if len(list) == 0 {
		return object
	}
	text := fmt.Appendf(object[:len(object)-1], `, %q: [`, field)
	for i, item := range list {
		if i > 0 {
			text = append(text, ", "...)
		}
		text = yamldoc.AppendJSONString(text, item)
	}
	return append(text, "]}"...)
}
