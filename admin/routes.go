package admin

import (
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// maxScrapes limits concurrent /metrics requests, because each reads all statistics of the node.
const maxScrapes = 4

// routes returns the handler for all paths of the admin server.
func (s *Server) routes() *http.ServeMux {
	page := &page{s, parseTemplates()}
	mux := http.NewServeMux()
	public := func(path string, h http.HandlerFunc) { mux.Handle(path, h) }
	reader := func(path string, h http.Handler) { mux.Handle(path, s.requireRole(RoleReader, h)) }

	public("/healthz", healthHandler(s.cfg.Node.Live))
	public("/readyz", healthHandler(s.cfg.Node.Ready))
	reader("/metrics", promhttp.HandlerFor(newRegistry(s.read), promhttp.HandlerOpts{
		MaxRequestsInFlight: maxScrapes,
		EnableOpenMetrics:   true,
		ErrorHandling:       promhttp.ContinueOnError, // an invalid metric does not fail the scrape
		ErrorLog:            slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelError),
	}))
	rejectOtherMethods(mux, "/v1/openapi.yaml", "GET, HEAD")
	public("GET /v1/openapi.yaml", serveOpenAPI)
	if s.cfg.Usage != nil {
		rejectOtherMethods(mux, "/v1/usage/{name}", "GET, HEAD")
		reader("GET /v1/usage/{name}", apiHandler(s.listUsage))
	}
	for path, h := range map[string]apiHandler{"/v1/status": s.getStatus, "/v1/top": s.getTop} {
		rejectOtherMethods(mux, path, "GET, HEAD")
		reader("GET "+path, h)
	}
	for _, path := range []string{"/{$}", "/policies", "/clients", "/nodes"} {
		reader(path, http.HandlerFunc(page.full))
	}
	reader("/live", http.HandlerFunc(page.live))
	public("/page.css", page.file("page.css", "text/css; charset=utf-8"))
	public("/page.js", page.file("page.js", "text/javascript; charset=utf-8"))
	public("/favicon.svg", page.file("favicon.svg", "image/svg+xml"))
	mux.Handle(profilesPath, s.requireRole(RoleAdmin, http.HandlerFunc(serveProfiles)))
	if s.cfg.Policies != nil {
		s.policyRoutes(mux)
	}
	if s.cfg.Policies != nil && s.cfg.Records != nil {
		s.recordRoutes(mux)
	}
	if s.cfg.Backups != nil {
		s.backupRoutes(mux)
	}
	if s.managesClients() {
		page.actionRoutes(mux)
	}
	public("/", func(w http.ResponseWriter, _ *http.Request) {
		writeText(w, http.StatusNotFound, "not found; try /, /healthz, /readyz, /metrics, /v1/status, /v1/policies, "+
			"/v1/clients, /v1/usage/NAME, /v1/envoy or /debug/pprof/; /v1/openapi.yaml lists all routes below /v1")
	})
	return mux
}

// healthHandler responds with 200 if check succeeds, and otherwise with 503 and the error text.
func healthHandler(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			writeText(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		writeText(w, http.StatusOK, "ok")
	}
}

// read collects the values for one Prometheus scrape.
func (s *Server) read() reading {
	r := reading{
		Snapshot: s.cfg.Node.Snapshot(),
		ready:    s.cfg.Node.Ready() == nil,
		refused:  s.refused.counts(),

		authFailures: s.refused.password.Load(),
	}
	if s.cfg.Policies != nil {
		view := s.cfg.Policies.View()
		r.policies, r.byPolicy = int64(view.Len()), labelled(view, s.cfg.Node.PolicyCounts())
		r.records = int64(view.Records().Len())
	}
	return r
}
