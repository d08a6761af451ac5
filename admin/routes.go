package admin

import (
	_ "embed" // for openapi.yaml
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
)

// maxScrapes limits concurrent /metrics requests, because each reads all statistics of the node.
const maxScrapes = 4

// routes returns the handler for all paths of the admin server.
func (s *Server) routes() *http.ServeMux {
	mux := http.NewServeMux()
	public := func(path string, h http.HandlerFunc) { mux.Handle(path, h) }

	public("/healthz", healthHandler(s.cfg.Node.Live))
	public("/readyz", healthHandler(s.cfg.Node.Ready))
	mux.Handle("/metrics", s.require(rights{role: RoleReader}, promhttp.HandlerFor(newRegistry(s.read), promhttp.HandlerOpts{
		MaxRequestsInFlight: maxScrapes,
		EnableOpenMetrics:   true,
		ErrorHandling:       promhttp.ContinueOnError, // an invalid metric does not fail the scrape
		ErrorLog:            slog.NewLogLogger(s.ops.Log.Handler(), slog.LevelError),
	})))
	mux.Handle("/v1/openapi.yaml", allowOnly("GET, HEAD"))
	public("GET /v1/openapi.yaml", func(w http.ResponseWriter, _ *http.Request) {
		writeBody(w, http.StatusOK, "application/yaml", openAPI)
	})
	for _, path := range []string{"/{$}", "/policies", "/clients", historyPath, "/nodes"} {
		mux.Handle(path, s.guarded(s.fullPage))
	}
	mux.Handle("/live", s.guarded(s.livePage))
	public("/page.css", serveFile("page.css", "text/css; charset=utf-8"))
	public("/page.js", serveFile("page.js", "text/javascript; charset=utf-8"))
	public("/favicon.svg", serveFile("favicon.svg", "image/svg+xml"))
	mux.Handle(profilesPath, s.require(rights{role: RoleAdmin}, http.HandlerFunc(serveProfiles)))
	methods := map[string][]string{}
	for _, r := range s.apiRoutes() {
		mux.Handle(r.method+" "+r.path, s.require(r.need, s.inTurn(r.handle)))
		methods[r.path] = append(methods[r.path], strings.Replace(r.method, "GET", "GET, HEAD", 1))
	}
	for path, allowed := range methods {
		mux.Handle(path, allowOnly(strings.Join(allowed, ", ")))
	}
	s.formRoutes(mux)
	public("/", func(w http.ResponseWriter, _ *http.Request) {
		writeText(w, http.StatusNotFound, "not found; try /, /healthz, /readyz, /metrics, /v1/status, /v1/policies, "+
			"/v1/clients, /v1/usage/NAME, /v1/envoy or /debug/pprof/; /v1/openapi.yaml lists all routes below /v1")
	})
	return mux
}

// route is one method of a path of the API.
type route struct {
	method, path string
	need         rights
	handle       apiHandler
}

// apiRoutes returns the routes of the API. One with POST must refuse forms of other sites.
func (s *Server) apiRoutes() []route {
	const policy, override, record = "/v1/policies/{name}", overridesPath + "{client}", recordsPath + "/{name}"
	mayBackUp := mayRun("rl.policy.list", "rl.client.list").as(RoleAdmin)
	all := []route{
		{"GET", "/v1/status", mayRun("rl.cluster.status"), s.getStatus},
		{"GET", "/v1/top", mayRun("rl.top"), s.getTop},
		{"GET", "/v1/usage/{name}", mayRun("rl.usage").as(RoleReader), s.listUsage},
		{"GET", "/v1/usage/{name}/previous", mayRun("rl.usage").as(RoleReader), s.listUsage},

		{"GET", envoyPath, rights{role: RoleReader}, s.exportDomains},
		{"PUT", envoyPath, mayDo(ops.ApplyDomains).as(RoleAdmin), s.applyDomains},

		{"GET", recordsPath, mayRun("rl.client.list"), s.listRecords},
		{"PATCH", recordsPath, mayDo(ops.ChangeClients), s.changeRecords},
		{"GET", record, mayRun("rl.client.get"), s.getRecord},
		{"PUT", record, mayDo(ops.SetClient), s.changeRecord},
		{"PATCH", record, mayDo(ops.ChangeClient), s.changeRecord},
		{"DELETE", record, mayDo(ops.DeleteClient), s.changeRecord},
		{"PUT", record + "/grants/{policy}", mayDo(ops.Grant), s.grant},
		{"POST", grantPath, mayDo(ops.Grant), s.grant},

		{"GET", backupPath, mayBackUp, s.backup},
		{"PUT", restorePath, mayDo(ops.Restore).as(RoleAdmin), s.restore},

		{"GET", adminapi.ExplainPath, mayRun("rl.explain"), s.explain},
		{"POST", adminapi.BlockPath, mayDo(ops.Block), s.post(ops.Block)},
		{"POST", adminapi.UnblockPath, mayDo(ops.Unblock), s.post(ops.Unblock)},
		{"POST", adminapi.ExemptPath, mayDo(ops.Exempt), s.post(ops.Exempt)},
		{"POST", adminapi.UnexemptPath, mayDo(ops.Unexempt), s.post(ops.Unexempt)},
		{"POST", adminapi.ResetPath, mayDo(ops.Reset), s.post(ops.Reset)},

		{"GET", adminapi.HistoryPath, rights{role: RoleUser}, s.listHistory}, // each edit needs its own commands
		{"POST", adminapi.UndoPath, rights{role: RoleUser}, s.undo},
		{"POST", adminapi.ForgetPath, mayDo(ops.Forget).as(RoleAdmin), s.forget},
		{"GET", adminapi.PolicyListPath, mayRun("rl.policy.list"), s.getPolicyList},
		{"GET", "/v1/policies", mayRun("rl.policy.list"), s.listPolicies},
		{"PUT", "/v1/policies", mayDo(ops.ApplyPolicies), s.applyPolicies},
		{"GET", policy, mayRun("rl.policy.get"), s.getPolicy},
		{"PUT", policy, mayDo(ops.SetPolicy), s.putPolicy},
		{"DELETE", policy, mayDo(ops.DeletePolicy), s.deletePolicy},
		{"GET", override, mayRun("rl.policy.get"), s.getPolicy},
		{"PUT", override, mayDo(ops.SetPolicy), s.putPolicy},
		{"DELETE", override, mayDo(ops.DeletePolicy), s.deletePolicy},
	}
	if s.ops.NoteBackup != nil { // a gateway takes no backups
		all = append(all, route{"POST", adminapi.BackupSavedPath, mayBackUp, s.backupSaved})
	}
	for verb, change := range s.ops.NodeChanges {
		all = append(all, route{"POST", adminapi.NodesPath + verb, mayDo(ops.NodeAction(verb)), s.changeNode(verb, change)})
	}
	return all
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
		refused: []Count{
			{"auth", s.refused.auth.Load()}, {"host", s.refused.host.Load()}, {"origin", s.refused.origin.Load()},
		},

		authFailures: s.refused.password.Load(),
	}
	view := s.ops.View()
	r.policies, r.byPolicy = int64(view.Len()), labelled(view, s.cfg.Node.PolicyCounts())
	r.records = int64(view.Records().Len())
	// A time in the future is from a wrong clock, and would silence the alert.
	if s.ops.LastBackup != nil && s.ops.LastBackup() <= uint64(s.ops.Now()/int64(time.Second)) {
		r.lastBackup = s.ops.LastBackup()
	}
	return r
}

//go:embed openapi.yaml
var openAPI []byte
