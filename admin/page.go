package admin

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
)

//go:embed web
var web embed.FS

// Without Config.Activity, the status page fetches the top topFetched keys. A list shows the first
// topShown that the user may see.
const (
	topShown   = 10
	topFetched = 100
)

// page serves the HTML status page.
type page struct {
	server   *Server
	template *template.Template
}

func parseTemplates() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"count": display.Count[int64], "events": display.Count[uint64], "bytes": display.Bytes, "rate": display.Rate,
		"readable": display.Readable, "ranking": func(counts string, rows []keyRow) ranking { return ranking{counts, rows} },
		"seconds": func(n int64) string { return display.Duration(time.Duration(n) * time.Second) },
	}).ParseFS(web, "web/*.html"))
}

// ranking is a list of the most denied or most requested buckets and keys.
type ranking struct {
	Counts string // the heading of the numbers
	Rows   []keyRow
}

// full serves the complete status page. live serves only the changing parts, which page.js polls.
func (p *page) full(w http.ResponseWriter, r *http.Request) { p.render(w, r, "page.html", nil) }
func (p *page) live(w http.ResponseWriter, r *http.Request) { p.render(w, r, "live.html", nil) }

// render responds with the named template. failed is the error of a form's action, or nil.
func (p *page) render(w http.ResponseWriter, r *http.Request, name string, failed error) {
	v, status := p.server.view(r), http.StatusOK
	if failed != nil {
		v.Failed, status = failed.Error(), statusOf(failed)
	}
	var out bytes.Buffer
	if err := p.template.ExecuteTemplate(&out, name, v); err != nil {
		p.server.cfg.Log.Error("cannot render the status page", "err", err)
		writeText(w, http.StatusInternalServerError, "cannot render the status page; see the server log")
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = out.WriteTo(w) // fails only if the client has disconnected
}

// file serves an embedded file.
func (*page) file(name, contentType string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		content, err := web.ReadFile("web/" + name)
		if err != nil {
			writeText(w, http.StatusNotFound, "no such file")
			return
		}
		w.Header().Set("Content-Type", contentType)
		_, _ = w.Write(content) // fails only if the client has disconnected
	}
}

// view holds the values of one of the status page's views.
type view struct {
	Status adminapi.Status

	// Only those of the view are set.
	Overview *overview
	Policies *policiesView
	Clients  *clientsView
	Nodes    *nodesView

	Search         *search      // values of the search box; nil if the page has none
	Client         *clientPanel // nil unless the user has searched for a client
	Searching      bool         // the URL has a search, which may be empty
	HasRecords     bool         // an API key can find a client
	LiveURL        string
	LoginURL       string // empty for an admin
	Result, Failed string // outcome of the form that the user has sent
}

// view gathers the cluster's report, and builds the view that r asks for. /live names it in the query.
func (s *Server) view(r *http.Request) *view {
	visitor, policies := visitorOf(r), s.policyView()
	snapshot, report := s.gather(r.Context())
	v := &view{Status: newStatus(&snapshot, &report, s.cfg.Now())}
	live := r.URL.Path == "/live"
	name := strings.TrimPrefix(r.URL.Path, "/")
	if live {
		name = r.URL.Query().Get("view")
	}
	q, typedKey := s.pageSearch(r)
	v.LiveURL = "/live?view=" + name
	switch name {
	case "policies":
		v.Policies = newPoliciesView(&report, policies, s.cfg.Now(), visitor)
	case "clients":
		v.Clients = newClientsView(topRows(&report, byAsked, policies, visitor))
		if !live { // reading usage asks the owners, so a refresh leaves it alone
			s.listClients(r, v.Clients)
		}
	case "nodes":
		v.Nodes = s.newNodesView(&snapshot, v.Status.Nodes)
	default:
		v.LiveURL = q.url("/live")
		v.Overview = newOverview(&v.Status, topRows(&report, byDenied, policies, visitor))
	}
	if s.managesClients() {
		s.addIncident(v, r, q, typedKey, &report)
	}
	return v
}

// addIncident adds to v the search box, and the client that r searches for. q and typedKey are from pageSearch.
func (s *Server) addIncident(v *view, r *http.Request, q search, typedKey bool, report *activity.Report) {
	v.Search, v.Searching = q.editable(), r.URL.Query().Has("client") || !q.empty()
	v.HasRecords = s.policyView().Records().Len() > 0
	if !q.empty() {
		v.Client = s.newClientPanel(r, q, typedKey, report)
		v.Result = resultOf(r, v.Client)
	} else if typedKey {
		v.Failed = errNoHolder().Error()
	}
	if visitorOf(r).Role < RoleAdmin {
		v.LoginURL = q.url("/login")
	}
}
