package admin

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/limit"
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

func newPage(s *Server) (*page, error) {
	t, err := template.ParseFS(web, "web/*.html")
	return &page{s, t}, err
}

// full serves the complete status page. live serves only the changing part, which page.js polls.
func (p *page) full(w http.ResponseWriter, r *http.Request) { p.render(w, r, "page.html") }
func (p *page) live(w http.ResponseWriter, r *http.Request) { p.render(w, r, "live.html") }

func (p *page) render(w http.ResponseWriter, r *http.Request, name string) {
	visitor, _ := r.Context().Value(visitorKey{}).(Visitor)
	var out bytes.Buffer
	if err := p.template.ExecuteTemplate(&out, name, p.server.view(visitor.Sees)); err != nil {
		p.server.cfg.Log.Error("cannot render the status page", "err", err)
		writeText(w, http.StatusInternalServerError, "cannot render the status page; see the server log")
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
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
}

type algorithmRow struct{ Name, Allowed, Denied, DeniedPercent string }

// keyRow is a row in the table of the most denied or most requested keys.
type keyRow struct {
	Key, Count string
	Bytes      string // key length; set only for long or escaped keys
	Long       bool   // the key may need scrolling, so it can take keyboard focus
	Share      int    // bar width in percent of the highest count, 1 to 100
}

// notice is a warning on the status page, usually about a nonzero error counter.
type notice struct{ Count, Text string }

// view reads the node's statistics and formats them for the status page. canSee filters the listed
// keys; nil shows all keys.
func (s *Server) view(canSee func(key string) bool) *view {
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
		Denied:     keyRows(s.cfg.Node.TopDenied(topFetched), canSee),
		Asked:      keyRows(s.cfg.Node.TopAsked(topFetched), canSee),
		Notices:    notices(&snapshot),
		Cluster:    newClusterTable(&snapshot.Cluster),
	}
	if s.cfg.Policies != nil {
		v.Policies = newPolicyList(s.cfg.Policies.View(), s.cfg.Node.PolicyCounts())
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

func keyRows(keys []TopKey, canSee func(key string) bool) []keyRow {
	if canSee != nil {
		keys = slices.DeleteFunc(keys, func(k TopKey) bool { return !canSee(k.Key) })
	}
	keys = keys[:min(len(keys), topShown)]
	rows := make([]keyRow, len(keys))
	for i, k := range keys {
		row := keyRow{Key: readable(k.Key), Count: formatCount(k.Count)}
		row.Long = len(row.Key) > maxShortKey
		if row.Long || row.Key != k.Key {
			row.Bytes = strconv.Itoa(len(k.Key)) + " bytes"
		}
		if highest := keys[0].Count; highest > 0 {
			row.Share = int(max(k.Count*100/highest, 1))
		}
		rows[i] = row
	}
	return rows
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
