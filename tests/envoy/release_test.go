package envoy_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// releaseRules allow each bucket one request, and never another while the test runs.
const releaseRules = `
charge: allowed
descriptors:
  - {key: plan, descriptors: [{key: user, rate_limit: &once {unit: year, requests_per_unit: 1, algo: token-bucket}}]}
  - {key: api_key, rate_limit: *once}
  - {key: api_key, value: canary-named, rate_limit: *once}
  - {key: Authorization, rate_limit: *once}
  - {key: file, value: /a/*, share_threshold: true, rate_limit: *once}
  - {key: "a b", rate_limit: *once}
`

// operator sends commands whose arguments may have any bytes.
type operator struct {
	t       *testing.T
	client  rueidis.Client
	replies *strings.Builder
}

func newOperator(t *testing.T, addr string, replies *strings.Builder) operator {
	t.Helper()
	client, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{addr}, ForceSingleClient: true, DisableCache: true, DisableRetry: true,
		DialCtxFn: func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return servertest.SocketsOf(t).Dial(ctx, "tcp", addr)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return operator{t, client, replies}
}

func (o operator) do(args ...string) any {
	reply, err := o.client.Do(o.t.Context(), o.client.B().Arbitrary(args...).Build()).ToAny()
	if n, isNumber := reply.(int64); isNumber {
		reply = fmt.Sprint("(integer ", n, ")")
	} else if err != nil {
		reply = err.Error()
	}
	fmt.Fprintln(o.replies, reply)
	return reply
}

func (o operator) expect(want string, args ...string) {
	o.t.Helper()
	if got := fmt.Sprint(o.do(args...)); !strings.Contains(got, want) {
		o.t.Errorf("%.200q: got %s, want %s", args, got, want)
	}
}

// denied returns the bucket that RL.TOP lists for a domain and whose name begins with start.
func (o operator) denied(domain, start string) (name string) {
	o.t.Helper()
	servertest.Eventually(o.t, "RL.TOP lists "+start, func() bool {
		rows, _ := o.do("RL.TOP", "100", "POLICY", "envoy:"+domain).([]any)
		for _, row := range rows {
			if name = row.([]any)[1].(string); strings.HasPrefix(name, start) {
				return true
			}
		}
		return false
	})
	return name
}

func hashed(key string) string { return fmt.Sprintf("sha256:%.6x #", sha256.Sum256([]byte(key))) }

// releaseCase is a descriptor in JSON, the start of its bucket's name in RL.TOP, and another way to name it, or "".
type releaseCase struct{ domain, descriptor, listed, typed string }

// TestFindAndRelease lists, inspects and resets buckets through other nodes than the one that Envoy calls.
func TestFindAndRelease(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		flags := append(clusterFlags(t), "--log-level", "debug")
		nodes := harness.BalancedNodes(t, flags...)
		gateway := &harness.Node{Name: "gateway", Dir: t.TempDir(), Flags: flags}
		gateway.Start(t, "--role", "gateway", "--join", nodes[0].BusAddr).ExpectReady(t)
		apply(t, nodes[0].Server, servertest.WriteFile(t, "domains.yaml",
			"domain: plain"+releaseRules+"---\ndomain: checked\npolicies: true"+releaseRules))
		var shown strings.Builder
		var operators []operator
		for _, n := range append([]*harness.Node{gateway}, nodes...) {
			waitForDomain(t, n.Server, "checked")
			operators = append(operators, newOperator(t, n.Addr, &shown))
		}
		ask := func(domain, descriptor string) (status int) {
			status, _ = overJSON(t, nodes[0].Server)(t, fmt.Appendf(nil, `{"domain": %q, "descriptors": [%s]}`, domain, descriptor))
			return status
		}
		entry := func(key, value string) string {
			return fmt.Sprintf(`{"entries": [{"key": %q, "value": %q}]}`, key, value)
		}
		user := func(name string) string {
			return fmt.Sprintf(`{"entries": [{"key": "plan", "value": "free"}, {"key": "user", "value": %q}]}`, name)
		}
		long := strings.Repeat("x", 2000)
		cases := []releaseCase{
			{"plain", user("ada"), "plan=free user=ada", "plan=free user=ada"},
			{"plain", user(`b "#1-0123456789abcdef`), `plan=free user="b \"#1-0123456789abcdef"`, ""},
			{"plain", user(long), "plan=free user=xxx", ""},
			{"plain", entry("file", "/a/1"), "file=/a/*", "file=/a/2"},
			{"plain", entry("a b", "c"), "a b=c #", ""},
			{"plain", `{"entries": [{"key": "own", "value": "x"}], "limit": {"unit": "YEAR", "requestsPerUnit": 1}}`, "own=x #", ""},
			{"plain", entry("api_key", "canary-plain"), "api_key=" + hashed("canary-plain"), "api_key=canary-plain"},
			{"plain", entry("api_key", "canary-named"), "api_key=" + hashed("canary-named"), ""},
			{"plain", entry("Authorization", "Bearer canary"+long), "Authorization=" + hashed("canary"+long), ""},
			{"checked", entry("api_key", "canary-unstored"), "api_key=" + hashed("canary-unstored"), "api_key=canary-unstored"},
			{"checked", entry("Authorization", "Bearer canary-unstored"), "Authorization=" + hashed("canary-unstored"), "Authorization=canary-unstored"},
		}
		for _, c := range cases {
			ask(c.domain, c.descriptor)
			ask(c.domain, c.descriptor)
		}
		// release returns what a visitor and the operators see before and after a reset through admin.
		release := func(admin operator, c releaseCase, name string) string {
			inspect := func(o operator) bool {
				return strings.Contains(fmt.Sprint(o.do("RL.INSPECT", name, "POLICY", "envoy:"+c.domain)), "remaining:0")
			}
			return fmt.Sprintln(inspect(operators[0]), inspect(admin), admin.do("RL.RESET", name, "POLICY", "envoy:"+c.domain),
				inspect(admin), ask(c.domain, c.descriptor), ask(c.domain, c.descriptor))
		}
		for i, c := range cases {
			listed := operators[i%len(operators)].denied(c.domain, c.listed)
			for _, name := range []string{listed, cmp.Or(c.typed, listed)} {
				for _, admin := range operators[1:] { // one of them is the owner
					const want = "true true (integer 1) false 200 429\n"
					if got := release(admin, c, name); got != want {
						t.Fatalf("%.100s: got %s, want %s", name, got, want)
					}
				}
			}
		}

		operators[0].expect("[1 ", "RL.REFUND", "file=/a/1", "1", "POLICY", "envoy:plain")
		testReleaseMistakes(t, newOperator(t, nodes[1].Addr, &shown))

		t.Log("in a transaction")
		name := operators[1].denied("plain", "a b=c #")
		for _, n := range nodes {
			c := harness.Dial(t, n.Addr, nil)
			c.Expect(t, "MULTI", "+OK")
			c.Expect(t, "RL.ALLOW {k} 10 1h", "+QUEUED")
			c.Expect(t, "RL.INSPECT "+name[strings.Index(name, "#"):]+" POLICY envoy:plain", "+QUEUED")
			if got := c.Do(t, "EXEC"); !strings.Contains(got, "remaining :0") {
				t.Errorf("got %s", got)
			}
		}

		t.Log("secrets")
		ask("plain", `{"entries": [{"key": "plan", "value": "free"}, {"key": "authorization", "value": "canary"}]}`)
		nodes[0].ExpectLog(t, "an Envoy descriptor has no rule")
		expectNoSecrets(t, append(nodes, gateway), &shown)
		changed := apply(t, nodes[0].Server, servertest.WriteFile(t, "domains.yaml", "domain: plain\npolicies: true\non_error: error"+releaseRules))
		for _, warning := range []string{"counts by API key or authorization start again", "error acts as closed"} {
			if !strings.Contains(changed.Stderr, warning) {
				t.Errorf("no warning that %s: %+v", warning, changed)
			}
		}
	})
}

// TestReleaseNeedsAllKeys checks that a key pattern, which a bucket's name could match, reaches no bucket.
func TestReleaseNeedsAllKeys(t *testing.T) {
	t.Parallel()
	users := servertest.WriteFile(t, "users.acl", "user default on nopass ~* +@all\nuser tenant on >secret ~file* +@all\n")
	s := harness.StartServer(t, harness.ProxyFlags("--acl-file", users)...)
	apply(t, s, servertest.WriteFile(t, "domain.yaml", "domain: plain\nshadow: true"+releaseRules))
	for range 2 {
		overJSON(t, s)(t, []byte(`{"domain": "plain", "descriptors": [{"entries": [{"key": "file", "value": "/a/1"}]}]}`))
	}
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "RL.TOP POLICY envoy:plain", "[[envoy:plain file=/a/* :1]]")
	_, overview := servertest.HTTPGet(t, "http://"+s.AdminAddr, "", "")
	_, page := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/policies", "", "")
	_, shadows, _ := strings.Cut(page, "would deny")
	if !strings.Contains(shadows, "file=/a/*") || !strings.Contains(overview, "Nobody was denied") {
		t.Errorf("the status page does not list the bucket as one that would be denied:\n%s", page)
	}
	c.Expect(t, "AUTH tenant secret", "+OK")
	c.Expect(t, "RL.TOP POLICY envoy:plain", "[]")
	c.Expect(t, "RL.INSPECT file=/a/1 POLICY envoy:plain", "-NOPERM")
	c.Expect(t, "RL.RESET file=/a/1 POLICY envoy:plain", "-NOPERM")
	c.Expect(t, "RL.REFUND file=/a/1 1 POLICY envoy:plain", "-NOPERM")
}

func testReleaseMistakes(t *testing.T, o operator) {
	t.Helper()
	for name, want := range map[string]string{
		"canary":                  "must be given as RL.TOP lists it",
		"plan=free name=canary":   `no rule of domain "plain" counts this descriptor; 1 of its 2 entries match`,
		"api_key=sha256:0a":       "needs the tag",
		"#16384-0123456789abcdef": "must begin with a slot from 0 to 16383",
		"#16383-0123456789abcdef": "(integer 0)",
	} {
		o.expect(want, "RL.RESET", name, "POLICY", "envoy:plain")
	}
	o.expect("not shown", "RL.RESET", "plan=free", "Authorization=canary", "POLICY", "envoy:plain")
	o.expect("cannot be used with an Envoy domain", "RL.RESET", "file=/a/1", "POLICY", "envoy:plain", "TIER", "pro")
	o.expect("no policy is named", "RL.RESET", "file=/a/1", "POLICY", "envoy:other")
	o.expect("no policy is named", "RL.TOP", "POLICY", "envoy:other")
	o.expect("[envoy:plain plan=free user=ada", "RL.TOP", "100", "POLICY", "*")
}

// expectNoSecrets checks that nothing shows a value that begins with "canary", and that no file has one of a
// domain with policies.
func expectNoSecrets(t *testing.T, nodes []*harness.Node, shown *strings.Builder) {
	t.Helper()
	var files string
	for _, n := range nodes {
		if n.Name != "gateway" {
			harness.Dial(t, n.Addr, nil).Expect(t, "RL.SAVE", "+OK") // n.Do waits only as long as a Raft write may take
		}
		shown.WriteString(n.Log.String())
		for _, path := range []string{"/", "/metrics"} {
			_, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", "")
			shown.WriteString(body)
		}
		if n.Name != "gateway" {
			files += harness.ReadAll(t, n.Dir)
		}
	}
	if strings.Contains(files, "canary-unstored") || strings.Contains(files, "canary-plain") {
		t.Error("the files have a key")
	}
	for line := range strings.Lines(shown.String()) {
		if at := strings.Index(line, "canary"); at >= 0 {
			t.Errorf("a key is shown: %.200s", line[max(at-100, 0):])
		}
	}
	if !strings.Contains(shown.String(), `rule="api_key=sha256:`) {
		t.Error("the metrics lack the rule for one key")
	}
}
