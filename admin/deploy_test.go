package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/report/activity"
)

const (
	dashboardFile = "../deploy/grafana/rlserver.json"
	rulesFile     = "../deploy/prometheus/rules.yml"
)

// dashboard holds the fields of the Grafana dashboard that the tests check.
type dashboard struct {
	Panels []struct {
		ID      int
		Title   string
		GridPos struct{ X, Y, W, H int }
		Targets []struct{ Expr string }
	}
	Annotations struct{ List []struct{ Expr string } }
}

func readDashboard(t *testing.T) (d dashboard) {
	t.Helper()
	text, err := os.ReadFile(dashboardFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// exprs returns the dashboard's queries by panel title, with Grafana's variables substituted.
func (d *dashboard) exprs() map[string][]string {
	set := strings.NewReplacer("$__rate_interval", "2s", "$job", ".*", "$instance", ".*")
	exprs := make(map[string][]string)
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			exprs[p.Title] = append(exprs[p.Title], set.Replace(target.Expr))
		}
	}
	for _, a := range d.Annotations.List {
		exprs["annotations"] = append(exprs["annotations"], set.Replace(a.Expr))
	}
	return exprs
}

// Dashboard panels have unique IDs, fit the grid and do not overlap.
func TestDashboard(t *testing.T) {
	ids, cells := make(map[int]bool), make(map[[2]int]string)
	for _, p := range readDashboard(t).Panels {
		if ids[p.ID] {
			t.Errorf("%s: id %d is taken", p.Title, p.ID)
		}
		ids[p.ID] = true
		if p.GridPos.X+p.GridPos.W > 24 {
			t.Errorf("%s is beyond the right edge", p.Title)
		}
		for x := range p.GridPos.W {
			for y := range p.GridPos.H {
				cell := [2]int{p.GridPos.X + x, p.GridPos.Y + y}
				if cells[cell] != "" {
					t.Fatalf("%s overlaps %s", p.Title, cells[cell])
				}
				cells[cell] = p.Title
			}
		}
	}
	if len(ids) < 10 {
		t.Errorf("only %d panels", len(ids))
	}
}

// Every metric in the dashboard or the alerts is exported, and every rlserver metric appears in the
// dashboard or an alert.
func TestDeployedMetricsExist(t *testing.T) {
	node := newFakeNode()
	node.set(func(n *fakeNode) {
		n.snapshot.Cluster.Risks = someRisks()
		n.snapshot.Cluster.Verdicts = []activity.Verdict{{Node: "gone", Cause: activity.Drained}}
	})
	body, _ := get(t, serve(t, withPolicies(node, PolicyCount{Name: "login"}))+"/metrics")
	exported := make(map[string]bool)
	for _, line := range strings.Split(body, "\n") {
		if name, _, found := strings.Cut(line, " "); found && !strings.HasPrefix(line, "#") {
			name, _, _ = strings.Cut(name, "{")
			exported[name] = true
		}
	}
	named := make(map[string]bool)
	name := regexp.MustCompile(`\b(?:rlserver|go|process)_[a-z0-9_]+`)
	for _, file := range []string{dashboardFile, rulesFile, "../deploy/prometheus/prometheus.yml"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range name.FindAllString(string(text), -1) {
			if named[m] = true; !exported[m] {
				t.Errorf("%s names %s, which is not exported", file, m)
			}
		}
	}
	for _, m := range metrics(&reading{}) {
		if !named[m.name] && !named[m.name+"_bucket"] {
			t.Errorf("%s is on no panel and in no alert", m.name)
		}
	}
}

// Every metric has an alert or a listed reason for having none, and every alert fires in
// rules_test.yml.
func TestMetricsHaveAlerts(t *testing.T) {
	rules, err := os.ReadFile(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	// Collect only the alerts' PromQL expressions: a metric that is merely mentioned in a
	// description has no alert.
	var exprs strings.Builder
	for _, m := range regexp.MustCompile(`(?s)\n +expr: (.*?)\n +(?:for|labels):`).FindAllSubmatch(rules, -1) {
		fmt.Fprintf(&exprs, "%s\n", m[1])
	}
	watched := make(map[string]bool)
	for _, name := range regexp.MustCompile(`\brlserver_[a-z0-9_]+`).FindAllString(exprs.String(), -1) {
		watched[strings.TrimSuffix(name, "_bucket")] = true
	}
	exempt := map[string]string{
		"rlserver_build_info":                    "it never changes",
		"rlserver_commands_total":                "normal activity",
		"rlserver_commands_rejected_total":       "client mistakes, reported to the client",
		"rlserver_commands_failed_total":         "client mistakes, reported to the client",
		"rlserver_errors_total":                  "client mistakes, reported to the client",
		"rlserver_connections_accepted_total":    "normal activity",
		"rlserver_connections_closed_total":      "closing connections is normal",
		"rlserver_received_bytes_total":          "normal activity",
		"rlserver_sent_bytes_total":              "normal activity",
		"rlserver_keys":                          "covered by the memory alerts",
		"rlserver_remembered_denials_total":      "cache hits are normal",
		"rlserver_give_back_units_total":         "late owners cause fallbacks, which have an alert",
		"rlserver_lost_give_backs_total":         "late owners cause fallbacks, which have an alert",
		"rlserver_stock_units_total":             "normal activity",
		"rlserver_specs":                         "covered by the memory alerts",
		"rlserver_slots_owned":                   "they move between nodes",
		"rlserver_swept_total":                   "normal activity",
		"rlserver_policies":                      "operators set them",
		"rlserver_client_records":                "operators and applications set them",
		"rlserver_policy_decisions_total":        "covered by the alert on all denials",
		"rlserver_policy_shadow_decisions_total": "shadow policies deny nothing",
		"rlserver_policy_answers_total":          "covered by the alert on all denials",
		"rlserver_policy_fallbacks_total":        "covered by the alert on all fallbacks",
		"rlserver_envoy_answers_total":           "covered by the alert on all denials",
		"rlserver_cluster_members":               "operators add and remove them",
		"rlserver_cluster_is_leader":             "any voter may lead",
		"rlserver_raft_applied_index":            "constant while the cluster is unchanged",
		"rlserver_handover_duration_seconds":     "long waits cause fallbacks, which have an alert",
		"rlserver_handover_slots_total":          "normal activity",
		"rlserver_replica_keys":                  "covered by the memory alerts",
		"rlserver_replica_sent_bytes_total":      "normal activity",
		"rlserver_lost_units_total":              "node failures have their own alerts",
		"rlserver_disk_loading":                  "covered by the readiness alert",
		"rlserver_disk_written_buckets_total":    "normal activity",
		"rlserver_disk_written_bytes_total":      "normal activity",
		"rlserver_disk_syncs_total":              "normal activity",
		"rlserver_disk_saves_total":              "normal activity",
		"rlserver_http_refused_total":            "wrong passwords have their own alert; other refusals are harmless",
	}
	for _, m := range metrics(&reading{}) {
		switch why := exempt[m.name]; {
		case why == "" && !watched[m.name]:
			t.Errorf("%s is in no alert", m.name)
		case why != "" && watched[m.name]:
			t.Errorf("%s is in an alert, but needs none: %s", m.name, why)
		}
		delete(exempt, m.name)
	}
	for name := range exempt {
		t.Errorf("%s does not exist", name)
	}

	seen, err := os.ReadFile("../deploy/prometheus/rules_test.yml")
	if err != nil {
		t.Fatal(err)
	}
	days, err := os.ReadFile("../deploy/prometheus/rules_days_test.yml")
	if err != nil {
		t.Fatal(err)
	}
	seen = append(seen, days...)
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllSubmatch(rules, -1)
	for _, a := range alerts {
		if !bytes.Contains(seen, fmt.Appendf(nil, `{alertname="%s"}`, a[1])) {
			t.Errorf("%s does not fire in rules_test.yml", a[1])
		}
	}
	if len(alerts) < 10 {
		t.Errorf("only %d alerts", len(alerts))
	}
}

// promtool runs Prometheus' promtool with input on stdin. An error fails the test.
func promtool(t *testing.T, input string, args ...string) {
	t.Helper()
	const program = "promtool"
	servertest.Need(t, program, "--version")
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestPromtool(t *testing.T) {
	t.Run("rules", func(t *testing.T) { promtool(t, "", "check", "rules", rulesFile) })
	t.Run("rules fire", func(t *testing.T) { promtool(t, "", "test", "rules", "../deploy/prometheus/rules_test.yml") })
	t.Run("rules fire after days", func(t *testing.T) { promtool(t, "", "test", "rules", "../deploy/prometheus/rules_days_test.yml") })
	t.Run("config", func(t *testing.T) { promtool(t, "", "check", "config", "../deploy/prometheus/prometheus.yml") })
	t.Run("metrics", func(t *testing.T) {
		body, _ := get(t, serve(t, withPolicies(newFakeNode(), PolicyCount{Name: "login"}))+"/metrics")
		var own strings.Builder // only rlserver's metrics: promtool rejects some Go runtime names
		for line := range strings.Lines(body) {
			if comment := strings.HasPrefix(line, "# HELP rlserver_") || strings.HasPrefix(line, "# TYPE rlserver_"); comment || strings.HasPrefix(line, "rlserver_") {
				own.WriteString(line)
			}
		}
		promtool(t, own.String(), "check", "metrics")
	})
}

// A real Prometheus scrapes the server with the example configuration, and every dashboard query
// returns data.
func TestPrometheus(t *testing.T) {
	node := newFakeNode()
	target := serve(t, withPolicies(node, PolicyCount{Name: "login"}))
	prometheus := startPrometheus(t, strings.TrimPrefix(target, "http://"))
	// work paces the retries of a query without data. Each retry raises the fake node's counters.
	work := time.NewTicker(100 * time.Millisecond)
	defer work.Stop()
	var latency Latency
	runQuery := func(query string) []any {
		node.set(func(n *fakeNode) {
			d := &n.snapshot.Decisions[limit.LeakyBucket]
			d.Allowed, d.Denied = d.Allowed+10, d.Denied+5
			for i := range n.snapshot.Commands {
				c := &n.snapshot.Commands[i]
				c.Calls, c.Rejected, c.Failed = c.Calls+10, c.Rejected+2, c.Failed+1
			}
			for _, family := range [][]Count{n.snapshot.Errors, n.snapshot.Closed, n.snapshot.Refused} {
				for i := range family {
					family[i].N++
				}
			}
			n.snapshot.AcceptErrors++
			n.snapshot.Panics++
			latency.Observe(0, 50_000, 15)
			n.snapshot.Latency = latency.Histogram()
		})
		return queryPrometheus(t, prometheus, query)
	}
	timeout := time.After(time.Minute)
	for panel, exprs := range readDashboardExprs(t) {
		for _, expr := range exprs {
			for panel != "annotations" && len(runQuery(expr)) == 0 {
				select {
				case <-work.C:
				case <-timeout:
					t.Fatalf("%s: no answer to %s", panel, expr)
				}
			}
		}
	}
	if up := runQuery(`up{job="rlserver"} == 1`); len(up) != 1 {
		t.Errorf("up: %v", up)
	}
	// The dashboard query that marks server restarts must be valid, but may return no data.
	runQuery(readDashboardExprs(t)["annotations"][0])
	if rules := runQuery(`count(count by (alertname) (ALERTS))`); len(rules) > 1 {
		t.Errorf("alerts: %v", rules)
	}
}

func readDashboardExprs(t *testing.T) map[string][]string {
	t.Helper()
	d := readDashboard(t)
	return d.exprs()
}

// queryPrometheus runs a PromQL query and returns its series. An invalid query fails the test.
func queryPrometheus(t *testing.T, prometheus, query string) []any {
	t.Helper()
	body, answer := get(t, prometheus+"/api/v1/query?query="+url.QueryEscape(query))
	var result struct {
		Error string
		Data  struct{ Result []any }
	}
	if err := json.Unmarshal([]byte(body), &result); err != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("%s: status %d, %s %v", query, answer.StatusCode, result.Error, err)
	}
	return result.Data.Result
}

// startPrometheus starts Prometheus with the example configuration, changed to scrape target every
// 200 ms. It returns the base URL once Prometheus is ready.
func startPrometheus(t *testing.T, target string) (api string) {
	t.Helper()
	const program = "prometheus"
	servertest.Need(t, program, "--version")
	example, err := os.ReadFile("../deploy/prometheus/prometheus.yml")
	if err != nil {
		t.Fatal(err)
	}
	rules, err := filepath.Abs(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	config := strings.NewReplacer("127.0.0.1:8379", target, "_interval: 15s", "_interval: 200ms", "- rules.yml", "- "+rules).Replace(string(example))
	if err := os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	ln := listen(t) // finds a free port
	api = ln.Addr().String()
	_ = ln.Close()
	var log bytes.Buffer
	// timeout(1) stops Prometheus even if the test process dies before its cleanup.
	cmd := exec.Command("timeout", "--kill-after=10", "300", program,
		"--config.file="+filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+api)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt) // timeout(1) forwards the signal to Prometheus
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("prometheus output:\n%s", &log)
		}
	})
	ticks := time.NewTicker(50 * time.Millisecond)
	defer ticks.Stop()
	timeout := time.After(time.Minute)
	for !prometheusReady(t, api) {
		select {
		case <-ticks.C:
		case <-timeout:
			t.Fatal("prometheus does not answer")
		}
	}
	return "http://" + api
}

// prometheusReady reports whether the Prometheus at addr passes its readiness check.
func prometheusReady(t *testing.T, addr string) bool {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		return false
	}
	_ = conn.Close()
	_, answer := get(t, fmt.Sprintf("http://%s/-/ready", addr))
	return answer.StatusCode == http.StatusOK
}
