package admin

import (
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

// docs/reference/metrics.md is up to date with the metric definitions.
func TestMetricsPage(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	if err := MetricsPage(&want); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want.String(), string(page)); diff != "" {
		t.Errorf("docs/reference/metrics.md is stale; run make docs (-want +got):\n%s", diff)
	}
	for _, m := range metrics(&reading{}) {
		if !regexp.MustCompile("\n- `" + m.name + "[`{]").Match(page) {
			t.Errorf("%s is not on the page", m.name)
		}
	}
}

// Metric names are unique and follow the Prometheus conventions, and all labels are documented.
func TestMetricsTable(t *testing.T) {
	name := regexp.MustCompile(`^rlserver_[a-z]+(_[a-z]+)*$`)
	seen := make(map[string]bool)
	for _, m := range metrics(&reading{}) {
		if !name.MatchString(m.name) || seen[m.name] {
			t.Errorf("%s: invalid or duplicate name", m.name)
		}
		seen[m.name] = true
		if timed := strings.HasSuffix(m.name, "_duration_seconds"); timed != (m.times != nil) {
			t.Errorf("%s: only a histogram's name may end in _duration_seconds, and it must", m.name)
		}
		if !strings.HasSuffix(m.help, ".") {
			t.Errorf("%s: the help %q does not end with a period", m.name, m.help)
		}
		for _, l := range m.labels {
			if l.values == "" {
				t.Errorf("%s: the values of label %s are not documented", m.name, l.name)
			}
		}
	}
}

// scrape returns the rlserver_* sample lines of /metrics.
func scrape(t *testing.T, url string) []string {
	t.Helper()
	body, answer := get(t, url+"/metrics")
	if answer.StatusCode != 200 {
		t.Fatalf("status %d: %s", answer.StatusCode, body)
	}
	var lines []string
	for line := range strings.Lines(body) {
		if strings.HasPrefix(line, "rlserver_") {
			lines = append(lines, strings.TrimSuffix(line, "\n"))
		}
	}
	return lines
}

// /metrics exports every defined metric with the values from the node.
func TestScrape(t *testing.T) {
	node := newFakeNode()
	var latency Latency
	latency.Observe(1, 20_000, 3)
	latency.Observe(2, 2_000_000_000, 1)
	node.set(func(n *fakeNode) {
		n.snapshot.Latency = latency.Histogram()
		n.snapshot.EvictedFull, n.snapshot.EvictedNotFull, n.snapshot.EvictedCopies = 8, 9, 10
		n.snapshot.Cluster = Cluster{ID: "c1", Leader: "b", Applied: 12345, Members: []Member{
			{Name: "a", This: true, Alive: true, Lease: Lease{Known: true, Held: true, Least: 0.75}}, {Name: "b", Leads: true, Votes: true, Alive: true}, {Name: "c", Votes: true, Late: true, Slow: true},
		}, Followers: []Follower{{"c", 0.05}}}
		n.snapshot.Cluster.Verdicts = []activity.Verdict{{Node: "c", Cause: activity.Drained}}
		n.snapshot.Cluster.Risks = someRisks()
	})
	url := serve(t, withPolicies(node, PolicyCount{Name: "login"}))
	lines := scrape(t, url)
	for _, m := range metrics(&reading{}) {
		if !slices.ContainsFunc(lines, func(line string) bool {
			rest, found := strings.CutPrefix(line, m.name)
			return found && strings.Trim(rest[:1], "{ _") == ""
		}) {
			t.Errorf("%s is not exported", m.name)
		}
	}
	for _, want := range []string{
		`rlserver_decisions_total{algorithm="token-bucket",outcome="allowed"} 50`,
		`rlserver_replica_lag_seconds{node="c"} 0.05`,
		`rlserver_decisions_total{algorithm="token-bucket",outcome="denied"} 20`,
		`rlserver_decisions_total{algorithm="concurrency",outcome="denied"} 0`,
		`rlserver_decisions_total{algorithm="fixed-window",outcome="denied"} 0`,
		`rlserver_decision_duration_seconds_bucket{le="1e-05"} 0`,
		`rlserver_decision_duration_seconds_bucket{le="2.5e-05"} 3`,
		`rlserver_decision_duration_seconds_bucket{le="1"} 3`,
		`rlserver_decision_duration_seconds_bucket{le="+Inf"} 4`,
		`rlserver_decision_duration_seconds_count 4`,
		`rlserver_decision_duration_seconds_sum 2.00006`,
		`rlserver_commands_total{command="rl.allow"} 70`,
		`rlserver_commands_rejected_total{command="client|list"} 2`,
		`rlserver_commands_failed_total{command="client|list"} 1`,
		`rlserver_errors_total{code="NOAUTH"} 1`,
		`rlserver_connections_refused_total{reason="per_addr"} 0`,
		`rlserver_connections_closed_total{reason="peer"} 3`,
		`rlserver_evictions_total{kind="full"} 8`,
		`rlserver_evictions_total{kind="used"} 9`,
		`rlserver_evictions_total{kind="copy"} 10`,
		`rlserver_policy_decisions_total{outcome="allowed"} 30`,
		`rlserver_policy_decisions_total{outcome="denied"} 10`,
		`rlserver_policy_shadow_decisions_total{outcome="allowed"} 7`,
		`rlserver_policy_shadow_decisions_total{outcome="denied"} 1`,
		`rlserver_policies 1`,
		`rlserver_cluster_members 3`,
		`rlserver_cluster_members_alive 2`,
		`rlserver_cluster_voters 2`,
		`rlserver_cluster_voters_alive 1`,
		`rlserver_cluster_has_leader 1`,
		`rlserver_cluster_is_leader 0`,
		`rlserver_lease_margin_seconds 0.75`,
		`rlserver_raft_applied_index 12345`,
		`rlserver_replies_total{route="envoy-grpc",status="429"} 30`,
		`rlserver_envoy_answers_total{answer="denied",domain="edge",rule="login"} 30`,
		`rlserver_auth_failures_total{door="grpc-addr"} 4`,
		`rlserver_keys 12`,
		`rlserver_ready 1`,
		`rlserver_slots_owned 16384`,
	} {
		if !slices.Contains(lines, want) {
			t.Errorf("no line %s", want)
		}
	}
	node.set(func(n *fakeNode) { n.ready, n.snapshot.Cluster = os.ErrClosed, Cluster{} })
	lines = scrape(t, url)
	for _, want := range []string{"rlserver_ready 0", "rlserver_cluster_has_leader 0", "rlserver_cluster_members 0"} {
		if !slices.Contains(lines, want) {
			t.Errorf("after the change: missing line %s", want)
		}
	}
}

// /metrics exports the Go runtime and process metrics that the dashboard uses.
func TestRuntimeMetrics(t *testing.T) {
	body, _ := get(t, serve(t, config(newFakeNode()))+"/metrics")
	for _, name := range []string{
		"go_goroutines", "go_memstats_heap_inuse_bytes", "go_gc_duration_seconds",
		"process_cpu_seconds_total", "process_resident_memory_bytes", "process_open_fds", "process_start_time_seconds",
	} {
		if !strings.Contains(body, "\n"+name) {
			t.Errorf("%s is not exported", name)
		}
	}
}

// withPolicies sets the node's policy counters and returns a configuration that has a policy for
// each of them.
func withPolicies(node *fakeNode, counts ...PolicyCount) Config {
	cfg, policies := config(node), newFakePolicies()
	for _, c := range counts {
		client := ""
		if strings.HasPrefix(c.Name, "client:") {
			client = c.Name
		}
		policies.Set(&policy.Policy{Name: c.Name, Limit: 1, Window: 1e9, Client: client}, nil, func(uint64, error) {})
	}
	node.set(func(n *fakeNode) { n.policies = counts })
	cfg.Ops.Policies = policies
	return cfg
}

// At most 100 policies get their own Prometheus series, and single-client overrides get none.
func TestPoliciesAsLabels(t *testing.T) {
	counts := []PolicyCount{{Name: "all", Decisions: 9, Denied: 2, Fallbacks: 3}, {Name: "tried", Shadowed: 8, ShadowDenied: 1}}
	for i := range 200 {
		counts = append(counts, PolicyCount{Name: fmt.Sprintf("client:%d", i)}, PolicyCount{Name: fmt.Sprintf("x%d", i)})
	}
	lines := scrape(t, serve(t, withPolicies(newFakeNode(), counts...)))
	for _, want := range []string{
		`rlserver_policy_answers_total{answer="allowed",policy="all"} 7`,
		`rlserver_policy_answers_total{answer="denied",policy="all"} 2`,
		`rlserver_policy_answers_total{answer="shadow_allowed",policy="tried"} 7`,
		`rlserver_policy_answers_total{answer="shadow_denied",policy="tried"} 1`,
		`rlserver_policy_fallbacks_total{policy="all"} 3`,
	} {
		if !slices.Contains(lines, want) {
			t.Errorf("no line %s", want)
		}
	}
	n := 0
	for _, line := range lines {
		if strings.Contains(line, `policy="client:`) {
			t.Errorf("a client's override has a series: %s", line)
		}
		if strings.HasPrefix(line, "rlserver_policy_fallbacks_total{") {
			n++
		}
	}
	if n != maxLabelled {
		t.Errorf("%d policies have series, want %d", n, maxLabelled)
	}
}

// Keys, members, deleted policies and unused policies add no Prometheus series.
func TestKeysAddNoSeries(t *testing.T) {
	node, policies := newFakeNode(), newFakePolicies()
	cfg := config(node)
	cfg.Ops.Policies = policies
	url := serve(t, cfg)
	series := func() (names []string) {
		for _, line := range scrape(t, url) {
			names = append(names, line[:strings.LastIndexByte(line, ' ')])
		}
		return names
	}
	before := series()
	node.set(func(n *fakeNode) {
		n.snapshot.Keys, n.snapshot.Specs = 1_000_000, 1_000
		n.denied, n.asked = strangeKeys(), strangeKeys()
		for i := range 1000 {
			n.asked = append(n.asked, activity.Top{Bucket: fmt.Sprint("key-", i), Count: 1})
			n.policies = append(n.policies, PolicyCount{Name: fmt.Sprint("policy-", i), Decisions: 1})
		}
		n.snapshot.Cluster.Members = append(n.snapshot.Cluster.Members, Member{Name: "another"})
	})
	for _, p := range []string{"a", "b"} {
		policies.Set(&policy.Policy{Name: p, Limit: 1, Window: 1e9}, nil, func(uint64, error) {})
	}
	if diff := cmp.Diff(before, series()); diff != "" {
		t.Errorf("the set of series changed (-before +after):\n%s", diff)
	}
}

// Invalid label values are escaped, and a duplicate series is dropped and logged. Neither fails the
// scrape.
func TestInvalidLabelValues(t *testing.T) {
	node := newFakeNode()
	var log syncBuffer
	cfg := config(node)
	cfg.Ops.Log = slog.New(slog.NewTextHandler(&log, nil))
	node.set(func(n *fakeNode) {
		n.snapshot.Errors = []Count{{"E\"R\nR", 1}, {"\xff\xfe", 2}, {"\xfe\xff", 3}, {"TWICE", 4}, {"TWICE", 5}}
	})
	lines := scrape(t, serve(t, cfg))
	for _, want := range []string{
		`rlserver_errors_total{code="E\"R\\nR"} 1`,
		`rlserver_errors_total{code="\\xff\\xfe"} 2`,
		`rlserver_errors_total{code="\\xfe\\xff"} 3`,
		`rlserver_errors_total{code="TWICE"} 4`,
		`rlserver_keys 12`,
	} {
		if !slices.Contains(lines, want) {
			t.Errorf("no line %s", want)
		}
	}
	if !strings.Contains(log.String(), "TWICE") {
		t.Errorf("the duplicate was not logged: %q", log.String())
	}
}

func TestRefusalsAreCounted(t *testing.T) {
	cfg := config(newFakeNode())
	closed := false
	cfg.Access = func(string, string) Visitor {
		if closed {
			return Visitor{}
		}
		return Visitor{Role: RoleReader}
	}
	s := New(cfg)
	request := func(path, host, origin string) string {
		r := newRequest(path, host)
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		return serveRequest(s, r, "127.0.0.1:5000", "127.0.0.1:8379").Body.String()
	}
	request("/", "evil.example", "")
	request("/", "evil.example", "http://evil.example")
	request("/", "localhost", "http://evil.example")
	closed = true
	request("/metrics", "localhost", "")
	closed = false
	body := request("/metrics", "localhost", "")
	for _, want := range []string{`{reason="host"} 2`, `{reason="origin"} 1`, `{reason="auth"} 1`} {
		if !strings.Contains(body, "rlserver_http_refused_total"+want+"\n") {
			t.Errorf("no %s", want)
		}
	}
}

func someRisks() activity.Risks {
	return activity.Risks{Awaited: []activity.Awaited{{Node: "c"}}, Zones: []activity.Zone{{Name: "z"}}}
}

func TestBackupInTheFutureDoesNotCount(t *testing.T) {
	s, _ := describedServer(t)
	now := uint64(s.ops.Now() / 1e9)
	for noted, want := range map[uint64]uint64{now: now, now + 3600: 0} {
		s.ops.LastBackup = func() uint64 { return noted }
		if got := s.read().lastBackup; got != want {
			t.Errorf("a backup at %d shows as %d at %d", noted, got, now)
		}
	}
}
