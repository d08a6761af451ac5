package replay

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/accesslog"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
)

// Report is the result of a replay. docs/reference/replay.md describes its JSON. Its texts from the log have only
// printable characters.
type Report struct {
	accesslog.Summary

	From          time.Time          `json:"from"`
	To            time.Time          `json:"to"`
	Clients       int64              `json:"clients"`
	Denied        int64              `json:"denied"`
	DeniedClients int64              `json:"denied_clients"`
	Refused       int64              `json:"refused"`
	FirstRefused  *accesslog.Problem `json:"first_refused,omitempty"`

	Policies         []*Policy      `json:"policies"`
	MostDenied       []DeniedClient `json:"most_denied_clients,omitempty"`
	Candidates       []Candidate    `json:"candidates,omitempty"`
	BusiestClients   []BusyClient   `json:"busiest_clients,omitempty"`
	BusiestEndpoints []Endpoint     `json:"busiest_endpoints,omitempty"`

	replay *replay
}

// DeniedClient is a client that policies denied, or would deny.
type DeniedClient struct {
	Client       string   `json:"client"`
	Requests     int64    `json:"requests"`
	Denied       int64    `json:"denied"`
	ShadowDenied int64    `json:"shadow_denied"`
	Policies     []string `json:"policies"`
}

// BusyClient is a client with many requests.
type BusyClient struct {
	Client   string           `json:"client"`
	Requests int64            `json:"requests"`
	Peak     map[string]int64 `json:"peak"` // the most requests in a second, minute and hour of the clock
}

// Endpoint is a normalized method and path.
type Endpoint struct {
	Endpoint string `json:"endpoint"`
	Requests int64  `json:"requests"`
}

func (r *replay) report(summary accesslog.Summary) *Report {
	out := &Report{
		Summary: summary, From: time.Unix(0, r.first).UTC(), To: time.Unix(0, r.last).UTC(),
		Clients: int64(len(r.clients)), Refused: r.refused, FirstRefused: r.firstRefused,
		Policies: []*Policy{}, replay: r,
	}
	if out.FirstSkipped != nil {
		out.FirstSkipped.Text = input.Visible(out.FirstSkipped.Text)
	}
	if r.Records == nil && r.Fields.HasAPIKey() {
		out.Warnf("without --clients, each API key counts as a client; a server ignores keys that it does not know")
	}
	if r.Records != nil && !r.identified {
		out.Warnf("no request belongs to a record of --clients; check --field api_key=FIELD or --field client=FIELD")
	}
	const enough = 5 // requests to tell
	switch {
	case r.relayed >= enough && r.relayed > out.Requests/10: // a few visitors forge that header
		out.Warnf("%d of %d requests name a visitor in X-Forwarded-For, but count for a sender such as %v; "+
			"if that is your load balancer or CDN, name its ranges with --trusted", r.relayed, out.Requests, r.lastRelay)
	case len(r.Trusted) == 0 && r.private >= enough && r.private > out.Requests/2:
		out.Warnf("%d of %d requests come from private addresses, such as %v; if these are load balancers, "+
			"log X-Forwarded-For and name their ranges with --trusted", r.private, out.Requests, r.lastPrivate)
	}
	if r.policies != nil {
		r.reportPolicies(out)
	}
	if r.candidates != nil {
		r.reportCandidates(out)
	}
	return out
}

func (r *replay) reportPolicies(out *Report) {
	out.Denied = r.policies.denied.total
	for _, rule := range r.Policies {
		counts := r.policies.byName[rule.Name]
		counts.CannotReplay = r.policies.obstacle(rule)
		out.Policies = append(out.Policies, counts)
		if counts.Requests > 0 && rule.HasBuckets() {
			out.warnOfResolution("policy "+rule.Name, rule.Spec)
		}
	}
	for _, c := range r.clients {
		out.DeniedClients += min(c.denied, 1)
	}
	for _, name := range top(r.clients, r.Top, func(c *client) int64 { return max(c.denied, c.shadowDenied) }) {
		c := r.clients[name]
		row := DeniedClient{
			Client: input.Visible(name), Requests: c.requests, Denied: c.denied, ShadowDenied: c.shadowDenied,
		}
		for _, use := range c.policies {
			if use.denied {
				row.Policies = append(row.Policies, use.policy.Name)
			}
		}
		out.MostDenied = append(out.MostDenied, row)
	}
}

// warnOfResolution warns if a bucket refills within ten ticks of the log's clock. The requests of one tick
// count as simultaneous.
func (r *Report) warnOfResolution(subject string, spec limit.Spec) {
	const ticks = 10
	const format = "%s: %s for the log's resolution of %v, so its denials are rough"
	switch shortest := ticks * int64(r.Resolution); {
	case spec.Window < shortest:
		r.Warnf(format, subject, "the window of "+limit.FormatWindow(spec.Window)+" is too short", r.Resolution)
	case float64(spec.Window)*float64(spec.Burst) < float64(shortest)*float64(spec.Limit):
		r.Warnf(format, subject, "the burst refills too fast", r.Resolution)
	}
}

func (r *replay) reportCandidates(out *Report) {
	r.candidates.endRuns(r.clients)
	for w, window := range windows {
		out.Candidates = append(out.Candidates, r.candidates[w].shown()...)
		out.warnOfResolution("candidates per "+window.name, r.candidates[w][0].spec)
	}
	for _, name := range top(r.clients, r.Top, func(c *client) int64 { return c.requests }) {
		c := r.clients[name]
		row := BusyClient{Client: input.Visible(name), Requests: c.requests, Peak: map[string]int64{}}
		for w, window := range windows {
			row.Peak[window.name] = c.windows[w].peak
		}
		out.BusiestClients = append(out.BusiestClients, row)
	}
	for _, name := range top(r.endpoints.counts, r.Top, func(n *int64) int64 { return *n }) {
		out.BusiestEndpoints = append(out.BusiestEndpoints, Endpoint{input.Visible(name), *r.endpoints.counts[name]})
	}
	if r.endpoints.forgot {
		out.Warnf("the log has over %d endpoints, so the counts of the busiest may be too low", maxFrequent)
	}
}

// top returns at most n names with the highest scores above 0.
func top[T any](all map[string]T, n int, score func(T) int64) (names []string) {
	type scored struct {
		name  string
		score int64
	}
	var list []scored
	for name, value := range all {
		if s := score(value); s > 0 {
			list = append(list, scored{name, s})
		}
	}
	slices.SortFunc(list, func(a, b scored) int {
		return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.name, b.name))
	})
	for _, s := range list[:min(n, len(list))] {
		names = append(names, s.name)
	}
	return names
}

// The rest of this file has the words of a report, which the terminal and the page share.

// Table is a part of a report. Its first row names the columns.
type Table struct {
	Title string
	Rows  [][]string
}

func newTable(title string, columns ...string) *Table { return &Table{title, [][]string{columns}} }

func (t *Table) add(cells ...any) {
	const longest = 100
	var row []string
	for _, cell := range cells {
		text := fmt.Sprint(cell)
		if utf8.RuneCountInString(text) > longest {
			text = fmt.Sprintf("%.*s...", longest, text)
		}
		row = append(row, text)
	}
	t.Rows = append(t.Rows, row)
}

// withPercent returns n with its percentage of all.
func withPercent(n, all int64) string {
	switch {
	case n == 0:
		return "0"
	case n*1000 < all:
		return fmt.Sprintf("%d (<0.1%%)", n)
	}
	return fmt.Sprintf("%d (%.1f%%)", n, 100*float64(n)/float64(all))
}

// Overview returns the totals, as rows of a name and a text.
func (r *Report) Overview() [][]string {
	rows := [][]string{
		{"period", r.From.Format(time.DateTime) + " to " + r.To.Format(time.DateTime) + " UTC"},
		{"requests", fmt.Sprint(r.Requests)},
		{"clients", fmt.Sprint(r.Clients)},
	}
	if len(r.Policies) > 0 {
		rows = append(rows,
			[]string{"denied", withPercent(r.Denied, r.Requests)},
			[]string{"denied clients", withPercent(r.DeniedClients, r.Clients)})
	}
	if r.Refused > 0 {
		rows = append(rows, []string{"refused", fmt.Sprintf("%d, first at %v", r.Refused, r.FirstRefused)})
	}
	if r.Skipped > 0 {
		rows = append(rows, []string{"skipped lines", fmt.Sprintf("%d, first at %v", r.Skipped, r.FirstSkipped)})
	}
	return rows
}

// Tables returns the tables that are not empty: those of the policies, or else of the candidates.
func (r *Report) Tables() (tables []*Table) {
	all := r.policyTables
	if len(r.Policies) == 0 {
		all = r.candidateTables
	}
	for _, t := range all() {
		if len(t.Rows) > 1 {
			tables = append(tables, t)
		}
	}
	return tables
}

func (r *Report) policyTables() []*Table {
	applied := newTable("Policies", "POLICY", "KIND", "REQUESTS", "DENIED", "CLIENTS", "DENIED CLIENTS")
	unused := newTable("Never matched, or always gave way to another policy", "POLICY", "KIND")
	impossible := newTable("Cannot be replayed", "POLICY", "REASON")
	for _, p := range r.Policies {
		if p.Requests > 0 {
			denied := withPercent(p.Denied, p.Requests)
			applied.add(p.Name, p.Kind, p.Requests, denied, p.Clients, withPercent(p.DeniedClients, p.Clients))
		}
		if p.CannotReplay != "" {
			impossible.add(p.Name, p.CannotReplay)
		} else if p.Requests == 0 {
			unused.add(p.Name, p.Kind)
		}
	}
	clients := newTable("Most denied clients", "CLIENT", "REQUESTS", "DENIED", "IN SHADOW", "BY")
	for _, c := range r.MostDenied {
		clients.add(c.Client, c.Requests, withPercent(c.Denied, c.Requests), c.ShadowDenied, strings.Join(c.Policies, ", "))
	}
	return []*Table{applied, clients, unused, impossible}
}

func (r *Report) candidateTables() (tables []*Table) {
	for w, window := range windows {
		title := "Candidate limits per client and " + window.name + " (token bucket)"
		t := newTable(title, "LIMIT", "DENIED CLIENTS", "DENIED REQUESTS")
		for _, c := range r.replay.candidates[w].shown() {
			t.add(c.Limit, withPercent(c.DeniedClients, r.Clients), withPercent(c.Denied, r.Requests))
		}
		tables = append(tables, t)
	}
	clients := newTable("Busiest clients (a token bucket allows peaks of up to twice its limit)", "CLIENT", "REQUESTS", "PEAK SECOND", "PEAK MINUTE", "PEAK HOUR")
	for _, c := range r.BusiestClients {
		clients.add(c.Client, withPercent(c.Requests, r.Requests), c.Peak["second"], c.Peak["minute"], c.Peak["hour"])
	}
	endpoints := newTable("Busiest endpoints", "REQUESTS", "ENDPOINT")
	for _, e := range r.BusiestEndpoints {
		endpoints.add(withPercent(e.Requests, r.Requests), e.Endpoint)
	}
	return append(tables, clients, endpoints)
}
