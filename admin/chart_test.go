package admin

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
)

func TestChart(t *testing.T) {
	whole := func(points string) curve { return curve{Area: points, Whole: points} }
	idle := whole("0.0,100.0 900.0,100.0")
	for _, test := range []struct {
		history []adminapi.Point
		want    chart
	}{
		{make([]adminapi.Point, 2), chart{idle, idle, []string{"0.4", "0.3", "0.2", "0.1", "0"}}},
		{
			[]adminapi.Point{{Allowed: 1000}, {Allowed: 500, Denied: 1900}},
			chart{whole("0.0,50.0 900.0,75.0"), whole("0.0,100.0 900.0,5.0"), []string{"2,000", "1,500", "1,000", "500", "0"}},
		},
	} {
		if diff := cmp.Diff(test.want, newChart(test.history, time.Time{})); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}
	}
}

// The chart draws a solid line only for the steps of which every node with figures has seen all.
func TestChartAfterRestarts(t *testing.T) {
	const now = start + int64(5*time.Second) // in the middle of a step
	node := func(name string, uptime time.Duration, perStep uint32) activity.Health {
		h := activity.Health{Node: name, Now: now, StartedAt: now - int64(uptime)}
		for range uptime/activity.Step + 1 {
			h.Allowed = append(h.Allowed, perStep)
			h.Denied = append(h.Denied, 0)
		}
		return h
	}
	type nodes = []activity.Health
	for name, test := range map[string]struct {
		nodes          nodes
		partial, whole int // points; the lines share one
	}{
		"none restarted":       {nodes{node("a", time.Hour, 9), node("b", time.Hour, 9)}, 0, 90},
		"idle for long":        {nodes{node("a", time.Hour, 0)}, 0, 90},
		"idle since the start": {nodes{node("a", time.Minute, 0)}, 0, 5},
		"one restarted":        {nodes{node("a", time.Hour, 9), node("b", time.Minute, 9)}, 86, 5},
		"one has just started": {nodes{node("a", time.Hour, 9), node("b", 0, 9)}, 90, 0},
		"all restarted":        {nodes{node("a", 2*time.Minute, 9), node("b", time.Minute, 9)}, 8, 5},
		"only an idle one not": {nodes{node("a", time.Hour, 0), node("b", time.Minute, 9)}, 2, 5},
		"none has figures":     {nil, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c, cfg := newFakeCluster(newFakeNode())
			cfg.Ops.Now = func() int64 { return now }
			c.report = activity.Report{Health: test.nodes, Nodes: []string{"without-figures"}}
			page := browse(New(cfg), "", "/", "").Body.String()
			for class, want := range map[string]int{"allowed partial": test.partial, "allowed": test.whole} {
				line := regexp.MustCompile(`<polyline class="` + class + `" points="(.*?)"`).FindStringSubmatch(page)
				if got := len(strings.Fields(line[1])); got != want {
					t.Errorf("the line %q has %d points, want %d", class, got, want)
				}
			}
			if got, want := strings.Contains(page, "may be too low"), test.partial > 0; got != want {
				t.Errorf("the legend explains a dotted line: %t, want %t", got, want)
			}
		})
	}
}
