package replay

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"time"

	"github.com/rlserver/rlserver/limit"
)

//go:embed page.html
var pageTemplate string

// chart is a row of bars.
type chart struct {
	Title string
	Max   int64
	Bars  []bar
	Axis  []string // of a timeline: evenly spaced times, from its start to its end
}

type bar struct {
	Label string
	Value int64
}

func (c *chart) add(label string, value int64) {
	c.Bars = append(c.Bars, bar{label, value})
	c.Max = max(c.Max, value)
}

// Percent returns the length of a bar. One that is not 0 stays visible.
func (c *chart) Percent(b bar) string {
	if b.Value == 0 {
		return "0%"
	}
	return fmt.Sprintf("%.1f%%", max(1, 100*float64(b.Value)/float64(c.Max)))
}

// WriteHTML writes the report as a page that needs no other file and no script. The replay must have
// tried the candidates.
func (r *Report) WriteHTML(w io.Writer) error {
	page, err := template.New("page").Parse(pageTemplate)
	if err != nil {
		return err
	}
	return page.Execute(w, map[string]any{
		"Report":   r,
		"Requests": r.timeChart("All requests", &r.replay.requests),
		"Denials":  r.denialCharts(),
		"Clients":  r.clientCharts(),
	})
}

func (r *Report) timeChart(title string, t *timeline) *chart {
	first, last := r.replay.first, r.replay.last
	level := 0
	for last/stepAt(level)-first/stepAt(level) >= maxSteps {
		level++
	}
	step, counts := stepAt(level), t.at(level)
	label := func(ns int64) string { return time.Unix(0, ns).UTC().Format(time.DateTime) }
	c := &chart{Title: fmt.Sprintf("%s: %d, in steps of %s", title, t.total, limit.FormatWindow(step))}
	start, end := first-first%step, last-last%step+step
	for at := start; at < end; at += step {
		c.add(label(at), counts[at/step])
	}
	c.Axis = []string{label(start), label(start + (end-start)/2), label(end)}
	return c
}

func (r *Report) denialCharts() (charts []*chart) {
	if p := r.replay.policies; p != nil {
		charts = append(charts, r.timeChart("Denied", &p.denied))
		if p.shadowDenied.total > 0 {
			charts = append(charts, r.timeChart("Denied in shadow", &p.shadowDenied))
		}
		return charts
	}
	for _, c := range r.Candidates {
		if c.Denied > 0 {
			charts = append(charts, r.timeChart(fmt.Sprintf("Denied by %d per %s", c.Limit, c.Window), &c.denials))
		}
	}
	return charts
}

func (r *Report) clientCharts() (charts []*chart) {
	if len(r.Policies) > 0 {
		c := &chart{Title: "Policies"}
		sorted := slices.Clone(r.Policies)
		slices.SortStableFunc(sorted, func(a, b *Policy) int { return cmp.Compare(b.DeniedClients, a.DeniedClients) })
		for _, p := range sorted[:min(len(sorted), r.replay.Top)] {
			if p.Requests > 0 {
				c.add(p.Name, p.DeniedClients)
			}
		}
		charts = append(charts, c)
	}
	for w, window := range windows {
		c := &chart{Title: "Candidates per " + window.name}
		for _, candidate := range r.replay.candidates[w].shown() {
			c.add(fmt.Sprint(candidate.Limit), candidate.DeniedClients)
		}
		charts = append(charts, c)
	}
	return charts
}
