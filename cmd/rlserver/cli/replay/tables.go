package replay

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// This file has the words of a report, which the terminal and the page share.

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
