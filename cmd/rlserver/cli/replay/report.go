package replay

import (
	"cmp"
	"slices"
	"time"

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
