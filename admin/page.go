package admin

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

//go:embed web
var web embed.FS

// For each key list, the status page fetches the top topFetched keys and shows the first topShown
// that the user may see.
const (
	topShown   = 10
	topFetched = 100
)

// page serves the HTML status page.
type page struct {
	server   *Server
	template *template.Template
}

// full serves the complete status page. live serves only the changing parts, which page.js polls.
func (p *page) full(w http.ResponseWriter, r *http.Request) { p.render(w, r, "page.html", nil) }
func (p *page) live(w http.ResponseWriter, r *http.Request) { p.render(w, r, "live.html", nil) }

// render responds with the named template. failed is the error of a form's action, or nil.
func (p *page) render(w http.ResponseWriter, r *http.Request, name string, failed error) {
	v, status := p.server.view(visitorOf(r)), http.StatusOK
	p.server.addIncident(v, r)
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

// view holds the formatted values of the status page, so that the template only does the layout.
type view struct {
	Node, Version, Addr string
	NotReady            string // why the node is not ready; empty if it is ready
	Uptime, Mode        string

	PerSecond, DeniedPerSecond, DeniedPercent string
	LastMinute                                string // number of decisions in the last minute
	P99                                       string // 99th percentile of the last minute's decision times
	Chart                                     chart

	Keys, Specs, Slots, SlotsOwned string
	Memory, MemoryLimit, RSS, Heap string
	MemoryPercent                  string
	Clients, MaxClients, Accepted  string

	Algorithms []algorithmRow
	Routes     []routeRow
	EnvoyRules envoyList
	Denied     []keyRow
	Asked      []keyRow
	Policies   *policyList   // nil if Config.Policies is nil
	Cluster    *clusterTable // nil for a single node
	Notices    []notice

	Traffic *traffic // nil if Config.Activity is nil
	Blocks  blockList

	Search         *search      // values of the search box; nil if the page has none
	Client         *clientPanel // nil unless the user has searched for a client
	Searching      bool         // the URL has a search, which may be empty
	LiveURL        string
	LoginURL       string // empty for an admin
	Result, Failed string // outcome of the form that the user has sent
}

// addIncident adds to v the cluster's traffic, the blocks, and the client that r searches for.
func (s *Server) addIncident(v *view, r *http.Request) {
	q, visitor, policies := searchOf(r), visitorOf(r), &policy.View{}
	if s.cfg.Policies != nil {
		policies = s.cfg.Policies.View()
	}
	v.LiveURL, v.Blocks = q.url("/live"), newBlockList(policies, s.cfg.Now(), visitor)
	var report activity.Report
	if s.cfg.Activity != nil {
		report = s.cfg.Activity.Gather(r.Context(), "")
		v.Traffic = newTraffic(&report, policies, visitor)
	}
	if !s.managesClients() {
		return
	}
	v.Search, v.Searching = q.editable(), r.URL.Query().Has("client")
	if q.Client != "" {
		v.Client = s.newClientPanel(r.Context(), q, visitor, &report)
		v.Result = resultOf(r, v.Client)
	}
	if visitor.Role < RoleAdmin {
		v.LoginURL = q.url("/login")
	}
}

type algorithmRow struct{ Name, Allowed, Denied, DeniedPercent string }

// keyRow is a row in a table of the most denied or most requested keys or buckets.
type keyRow struct {
	Key, Count string
	Policy     string // empty for a key of RL.ALLOW
	Link       string // URL that explains the client; may be empty
	Bytes      string // key length; set only for long or escaped keys
	Long       bool   // the key may need scrolling, so it can take keyboard focus
	Share      int    // bar width in percent of the highest count, 1 to 100
}

// notice is a warning on the status page, usually about a nonzero error counter.
type notice struct{ Count, Text string }

// view reads the node's statistics and formats them for the status page.
func (s *Server) view(visitor Visitor) *view {
	snapshot, now := s.cfg.Node.Snapshot(), s.cfg.Now()
	l := s.history.lastMinute(sampleOf(&snapshot, now))
	v := &view{
		Node: snapshot.Node, Version: snapshot.Version, Addr: snapshot.Addr,
		Uptime: formatDuration(time.Duration(now - snapshot.StartedAt)), Mode: snapshot.Cluster.Mode,
		PerSecond: formatRate(l.perSecond), DeniedPerSecond: formatRate(l.deniedPerSecond),
		DeniedPercent: formatPercent(l.deniedShare), LastMinute: formatCount(l.decisions),
		P99: formatP99(&l.latency), Chart: newChart(l.seconds),
		Keys: formatCount(snapshot.Keys), Specs: formatCount(snapshot.Specs),
		Slots: formatCount(snapshot.Slots), SlotsOwned: formatCount(snapshot.SlotsOwned),
		Memory: formatBytes(snapshot.MemoryBuckets), MemoryLimit: formatBytes(snapshot.MemoryLimit),
		MemoryPercent: formatPercent(float64(snapshot.MemoryBuckets) / float64(max(snapshot.MemoryLimit, 1))),
		RSS:           formatBytes(snapshot.MemoryRSS), Heap: formatBytes(snapshot.MemoryHeap),
		Clients: formatCount(snapshot.Clients), MaxClients: formatCount(snapshot.MaxClients), Accepted: formatCount(snapshot.Accepted),
		Algorithms: algorithmRows(&snapshot),
		Routes:     routeRows(snapshot.Proxies.Replies),
		EnvoyRules: newEnvoyList(snapshot.Proxies.Envoy),
		Denied:     keyRows(s.cfg.Node.TopDenied(topFetched), visitor),
		Asked:      keyRows(s.cfg.Node.TopAsked(topFetched), visitor),
		Notices:    notices(&snapshot),
		Cluster:    newClusterTable(&snapshot.Cluster),
	}
	if s.cfg.Policies != nil {
		v.Policies = newPolicyList(s.cfg.Policies.View(), s.cfg.Node.PolicyCounts(), visitor)
	}
	if err := s.cfg.Node.Ready(); err != nil {
		v.NotReady = err.Error()
	}
	return v
}

// formatP99 formats the 99th percentile of h, or returns a dash if h is empty.
func formatP99(h *Histogram) string {
	const permille = 990
	bound, ok := h.quantile(permille)
	switch {
	case ok:
		return formatBound(bound)
	case h.count() > 0:
		return "> 1 s"
	}
	return "–"
}

func algorithmRows(s *Snapshot) (rows []algorithmRow) {
	for _, a := range limit.AllAlgorithms() {
		o := s.decisionsOf(a)
		if total := o.Allowed + o.Denied; total > 0 {
			rows = append(rows, algorithmRow{
				a.String(), formatCount(o.Allowed), formatCount(o.Denied), formatPercent(float64(o.Denied) / float64(total)),
			})
		}
	}
	return rows
}

// maxShortKey is the key length in bytes that always fits on the status page without scrolling.
const maxShortKey = 64

func keyRows(keys []TopKey, visitor Visitor) (rows []keyRow) {
	keys = slices.DeleteFunc(keys, func(k TopKey) bool { return !visitor.sees(k.Key) })
	for _, k := range keys[:min(len(keys), topShown)] {
		rows = append(rows, newKeyRow(k.Key, k.Count, keys[0].Count))
	}
	return rows
}

func newKeyRow(key string, count, highest int64) keyRow {
	row := keyRow{Key: readable(key), Count: formatCount(count)}
	row.Long = len(row.Key) > maxShortKey
	if row.Long || row.Key != key {
		row.Bytes = strconv.Itoa(len(key)) + " bytes"
	}
	if highest > 0 {
		row.Share = int(max(count*100/highest, 1))
	}
	return row
}

// notices returns the warnings for the status page, the most serious first.
func notices(s *Snapshot) (all []notice) {
	add := func(n uint64, text string) {
		if n > 0 {
			all = append(all, notice{formatCount(n), text})
		}
	}
	if len(s.Cluster.Members) > 1 && s.Cluster.Leader == "" {
		all = append(all, notice{"No leader", "is known: policies and members cannot be changed until a majority of the voters is reachable"})
	}
	voters, alive := s.Cluster.countMembers(true)
	add(uint64(voters-alive), "of "+formatCount(voters)+" voters are unreachable from this node")
	add(s.Panics, "commands failed because of a server bug; the server log has the stack traces")
	add(s.NoRoom, "decisions failed because memory is full; raise --max-memory")
	add(s.EvictedNotFull, "keys were evicted while in use; raise --max-memory")
	for _, c := range s.Refused {
		switch c.Name {
		case "clients":
			add(c.N, "connections were refused: --max-clients is reached")
		case "per_addr":
			add(c.N, "connections were refused: too many unauthenticated connections from one address")
		}
	}
	add(s.AcceptErrors, "connections could not be accepted; see the server log")
	return all
}
