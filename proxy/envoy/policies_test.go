package envoy

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/activity"
)

const checked = "domain: shop\npolicies: true\n"

// setPolicies replaces the policies by a YAML list. The client acme has the tier pro and the API key "secret".
func (n *testNode) setPolicies(tb testing.TB, list string) {
	tb.Helper()
	rules, _, err := policy.CheckSet(strings.NewReader("policies:\n"+list), limit.DefaultBounds())
	if err != nil {
		tb.Fatal(err)
	}
	key, _ := policy.HashKey([]byte("secret"))
	records := (*policy.Records)(nil).Copy()
	records.Put(&policy.Record{Name: "acme", Tier: "pro", Keys: []policy.KeyHash{key}})
	n.policies.Store(new(policy.View).Set(rules...).WithRecords(records))
}

func (r result) headers() map[string]string {
	all := map[string]string{}
	for _, h := range r.GetResponseHeadersToAdd() {
		all[h.GetKey()] += h.GetValue()
	}
	return all
}

// summary returns the status, and the limit that the headers describe with its remaining units.
func (r result) summary() string {
	h := r.headers()
	name, _, _ := strings.Cut(h["Ratelimit"], ";")
	return strings.TrimSpace(fmt.Sprintln(r.status, strings.Trim(name, `"`), h["X-Ratelimit-Remaining"]))
}

// step is a call and its summary. Its descriptors are separated by |, and have the form of requestOf. A last
// entry whose key begins with @ is a field of the descriptor instead.
type step struct{ call, want string }

func (s step) request() string {
	request := requestOf(strings.Split(s.call, "|")...)
	for _, field := range []string{"hitsAddend=0", "hitsAddend=70", "isNegativeHits=true"} {
		name, value, _ := strings.Cut(field, "=")
		request = strings.ReplaceAll(request, fmt.Sprintf(`,{"key": "@%s", "value": %q}]`, name, value), fmt.Sprintf(`], %q: %s`, name, value))
	}
	return request
}

func runSteps(t *testing.T, domain, policies string, steps []step, then func(*testing.T, *testNode)) {
	t.Helper()
	forTransports(t, domain, func(t *testing.T, n *testNode, ask askFunc) {
		n.setPolicies(t, policies)
		for i, s := range steps {
			r := ask(t.Context(), t, n, s.request())
			if r.summary() != s.want || len(r.GetStatuses()) != strings.Count(s.call, "|")+1 {
				t.Errorf("step %d, %.200s: got %s (%v), want %s, with a status for each descriptor", i, s.call, r.summary(), r, s.want)
			}
		}
		if then != nil {
			then(t, n)
		}
	})
}

func expectLogged(t *testing.T, n *testNode, text string, times int) {
	t.Helper()
	if got := strings.Count(n.log.String(), text); got != times {
		t.Errorf("the log has %q %d times, want %d:\n%s", text, got, times, &n.log)
	}
}

func TestEntriesFormTheRequest(t *testing.T) {
	runSteps(t, checked, `
- {name: all, limit: 9, window: 1h}
- {name: pro, tier: pro, limit: 90, window: 1h}
- {name: login, endpoint: POST /login, limit: 5, window: 1h}
- {name: eu, attr: {region: eu}, limit: 5, window: 1h}
- {name: admin, attr: {host: admin.example}, limit: 5, window: 1h}
- {name: lab, attr: {address: "2001:db8:9::1"}, limit: 5, window: 1h}
`, []step{
		{"client=ada", "200 all 8"},
		{"client=ada,client=bob|client=cy", "200 all 7"},
		{"remote_address=192.0.2.1|client=ada", "200 all 6"},
		{"remote_address=192.0.2.1", "200 all 8"},
		{"client=,remote_address=::ffff:192.0.2.1", "200 all 7"},
		{"remote_address=192.0.2.1|api_key=invented", "200 all 6"},
		{"remote_address=2001:db8::1", "200 all 8"},
		{"remote_address=2001:db8::2|client=2001:DB8::2", "200 all 7"},
		{"remote_address=2001:db8:9::1", "200 lab 4"},
		{"address=2001:db8:9::1|remote_address=192.0.2.2", "200 all 8"},

		{"client=ada,tier=pro", "200 pro 89"},
		{"remote_address=192.0.2.1|api_key=secret", "200 pro 89"},
		{"remote_address=192.0.2.9|api_key=Bearer secret|tier=free", "200 pro 88"},
		{"client=acme", "200 pro 87"},

		{"client=ada|path=/login,method=POST", "200 login 4"},
		{"client=eve|method=POST|path=//a/../%4Cogin/?next", "200 login 4"},
		{"client=dee|path=/login", "200 all 8"},
		{"client=ada|region=eu|region=us", "200 eu 4"},
		{"client=ada|host=ADMIN.example.:8443", "200 admin 4"},

		{"region=us", "200 all 8"},
		{"region=asia", "200 all 7"},
	}, func(t *testing.T, n *testNode) {
		expectLogged(t, n, "neither client nor remote_address", 1)
		expectLogged(t, n, "has no rule", 0)
	})
}

const checkedWithRules = checked + `
descriptors:
  - {key: user, rate_limit: {name: per-user, unit: hour, requests_per_unit: 3}}
  - {key: tokens, rate_limit: {unit: hour, requests_per_unit: 100}}
  - {key: trial, shadow_mode: true, rate_limit: {unit: hour, requests_per_unit: 0}}
`

func TestPoliciesComeBeforeRules(t *testing.T) {
	runSteps(t, checkedWithRules, `
- {name: all, limit: 2, window: 1h}
- {name: abuse, scope: blocks, client: mallory, limit: 0}
- {name: office, exempt: true, attr: {address: 198.51.100.0/24}}
- {name: partner, exempt: true, scope: default, client: partner}
`, []step{
		{"client=ada|user=u|trial=x", "200 all 1"},
		{"client=ada|user=u|user=u,mistake=x", "200 all 0"},
		{"client=ada|user=u", "429 all 0"},
		{"client=mallory|user=u|remote_address=198.51.100.1", "429"},
		{"client=ada|user=u|remote_address=198.51.100.1", "200"},
		{"client=partner|user=u", "200 per-user 0"}, // the last three calls have charged no rule
		{"client=partner|user=u", "429 per-user 0"},
		{"client=bob|user=u", "429 per-user 0"},
		{"client=ada|user=u|remote_address=198.51.100.1", "200"},
	}, func(t *testing.T, n *testNode) {
		want := []envoyconfig.AnswerCount{
			{Domain: "shop", Answer: "unmatched", N: 1},
			{Domain: "shop", Rule: "(policies)", Answer: "allowed", N: 7},
			{Domain: "shop", Rule: "(policies)", Answer: "denied", N: 2},
			{Domain: "shop", Rule: "per-user", Answer: "allowed", N: 3},
			{Domain: "shop", Rule: "per-user", Answer: "denied", N: 2},
			{Domain: "shop", Rule: "trial", Answer: "shadow_denied", N: 1},
		}
		if diff := cmp.Diff(want, n.Answers()); diff != "" {
			t.Error(diff)
		}
		if allowed, denied := n.cfg.Engine.Stats().Decisions(); allowed != 5 || denied != 4 {
			t.Errorf("%d allowed and %d denied decisions, want one for each call", allowed, denied)
		}
	})
}

func TestCostsOfDescriptorsGoOnlyToRules(t *testing.T) {
	runSteps(t, checkedWithRules, "- {name: all, limit: 9, window: 1h}\n- {name: eu, attr: {tokens: ada}, limit: 0}", []step{
		{"client=ada|tokens=ada,@hitsAddend=0", "200 all 8"},
		{"tokens=ada,@hitsAddend=70", "200 shop 30"},
		{"client=ada,@hitsAddend=70", "200"},
		{"client=ada,@isNegativeHits=true", "200"},
		{"client=ada", "200 all 7"},
		{"tokens=ada,@hitsAddend=70", "429 shop 0"},
		{"client=ada|tokens=ada,@hitsAddend=0", "429 shop 0"},
	}, func(t *testing.T, n *testNode) {
		request := strings.Replace(requestOf("client=bob"), "{", `{"hitsAddend": 4, `, 1)
		if got := askJSON(t.Context(), t, n, request).summary(); got != "200 all 5" {
			t.Errorf("a call's own cost of 4: got %s", got)
		}
	})
}

func TestHeadersOfPolicies(t *testing.T) {
	const policies = "- {name: all, limit: 1, window: 1m, algo: fixed-window}\n- {name: b, client: b, limit: 0, expires: 2000-01-01T01:00:00Z}"
	denied := map[string]string{
		"Retry-After": "50", "Ratelimit": `"all";a=0;w=50`, "Ratelimit-Policy": `"all";q=1;w=60`,
		"X-Ratelimit-Limit": "1", "X-Ratelimit-Remaining": "0", "X-Ratelimit-Reset": "946684860",
	}
	optional := map[string]string{"RateLimit-Limit": "1", "RateLimit-Remaining": "0", "RateLimit-Reset": "50"}
	for _, c := range []struct {
		words, call string
		want        []map[string]string
	}{
		{"", "client=ada", []map[string]string{denied}},
		{"", "client=b", []map[string]string{{"Retry-After": "3590"}}},
		{"headers: true", "client=ada", []map[string]string{denied, optional}},
		{"shadow: true", "client=ada", nil},
		{"shadow: true\nheaders: true", "client=ada", []map[string]string{optional}},
	} {
		forTransports(t, checked+c.words, func(t *testing.T, n *testNode, ask askFunc) {
			n.setPolicies(t, policies)
			ask(t.Context(), t, n, requestOf(c.call))
			<-time.After(10 * time.Second)
			want := map[string]string{}
			for _, some := range c.want {
				maps.Copy(want, some)
			}
			if diff := cmp.Diff(want, ask(t.Context(), t, n, requestOf(c.call)).headers()); diff != "" {
				t.Errorf("%q, %s: %s", c.words, c.call, diff)
			}
		})
	}
}

func TestShadowCoversPolicies(t *testing.T) {
	runSteps(t, checkedWithRules+"shadow: true", "- {name: all, limit: 1, window: 1h}\n- {name: b, client: b, limit: 0}", []step{
		{"client=ada", "200"}, {"client=ada", "200"}, {"client=b", "200"}, {"client=cy|path=/%zz", "200"},
	}, func(t *testing.T, n *testNode) {
		want := []envoyconfig.AnswerCount{
			{Domain: "shop", Rule: "(policies)", Answer: "shadow_allowed", N: 1},
			{Domain: "shop", Rule: "(policies)", Answer: "shadow_denied", N: 3},
		}
		if diff := cmp.Diff(want, n.Answers()); diff != "" {
			t.Error(diff)
		}
		if _, denied := n.cfg.Engine.Stats().Decisions(); denied != 0 {
			t.Errorf("%d decisions count as denied", denied)
		}
	})
}

// TestPenalty also shows that a shadow domain charges the same buckets as any other.
func TestPenalty(t *testing.T) {
	forTransports(t, checked+"---\ndomain: trial\npolicies: true\nshadow: true", func(t *testing.T, n *testNode, ask askFunc) {
		n.setPolicies(t, "- {name: all, limit: 1, window: 1s, penalty: 1h}")
		for range 2 {
			ask(t.Context(), t, n, strings.Replace(requestOf("client=ada"), "shop", "trial", 1))
		}
		<-time.After(time.Minute)
		if r := ask(t.Context(), t, n, requestOf("client=ada")); r.status != 429 || r.headers()["Retry-After"] != "3540" {
			t.Errorf("got %+v, want a denial for the rest of the hour", r)
		}
	})
}

func TestPoliciesAndVisitorsCauseNoError(t *testing.T) {
	long := strings.Repeat("x", 5000)
	var many []string
	for i := range 500 {
		many = append(many, fmt.Sprint("a", i, "=v"))
	}
	runSteps(t, checked, `
- {name: all, limit: 9, window: 1h}
- {name: jobs, scope: jobs, limit: 1, window: 1h, algo: concurrency}
- {name: queue, tier: queue, limit: 1, window: 1h, burst: 3, algo: leaky-bucket}
- {name: tokens, tier: llm, priority: 1, limit: 9, window: 1h, cost: tokens}
- {name: agent, per: agent, priority: 1, limit: 5, window: 1h}
- {name: last, attr: {last: v}, limit: 0}
`, []step{
		{"client=ada", "200 all 8"},
		{"client=ada", "200 all 7"},
		{"client=ada,tier=queue", "200 queue 2"},
		{"client=ada,tier=queue", "200 queue 1"},

		{"client=ada,method=GET,path=/%zz", "429"},
		{"client=ada,method=GET,path=/a/%2e%2e/login", "429"},
		{"client=ada,method=GET,path=/" + long, "429"},
		{"client=ada,method=GET,path=", "429"},
		{"client=ada,method=GET /x,path=/", "429"},
		{"client=ada,method=GET,path=/?" + long, "200 all 6"},

		{"client=" + long, "200 all 8"},
		{"client=" + long, "200 all 7"},
		{"client=" + long + "y", "200 all 8"},
		{"client=ada,tier=" + long + ",api_key=" + long + ",=v," + long + "=v", "200 all 5"},
		{"client=ada,agent=" + long, "200 agent 4"},
		{"client=bob,agent=" + long, "200 agent 3"},
		{"remote_address=unix:", "200 all 8"},
		{"remote_address=unix:", "200 all 7"},
		{"client=ada," + strings.Join(many, ","), "200 all 4"},
		{"client=ada," + strings.Join(many, ",") + ",last=v", "429"},

		{"client=ada,tier=llm,tokens=4", "200 tokens 5"},
		{"client=ada,tier=llm,tokens=many", "429"},
		{"client=ada,tier=llm,tokens=99999999999999999999", "429"},
	}, func(t *testing.T, n *testNode) {
		expectLogged(t, n, "policy=jobs", 1)
		expectLogged(t, n, "is the cost for policy", 1)
		<-time.After(time.Minute)
		askJSON(t.Context(), t, n, requestOf("client=ada"))
		expectLogged(t, n, "policy=jobs", 2)
	})
}

func TestPoliciesWithoutTheirOwner(t *testing.T) {
	for _, c := range []struct {
		policy, domain string // the server's mode is error
		want           int
	}{
		{"", "", 429},
		{", on_error: error", "on_error: open", 429},
		{", on_error: open", "on_error: closed", 200},
		{", on_error: local", "", 200},
		{"", "on_error: open", 200},
		{"", "on_error: error", 429},
		{"", "shadow: true", 200},
	} {
		forTransports(t, checkedWithRules+c.domain, func(t *testing.T, n *testNode, ask askFunc) {
			n.setPolicies(t, "- {name: b, client: b, limit: 0}\n- {name: all, limit: 10, window: 1h"+c.policy+"}")
			n.noLease.Store(true)
			if r := ask(t.Context(), t, n, requestOf("client=ada")); r.status != c.want {
				t.Errorf("%+v without a lease: %+v", c, r)
			}
			n.remote.Store(true)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			start := time.Now()
			if r := ask(ctx, t, n, requestOf("client=ada")); r.status != c.want || time.Since(start) != 15*time.Millisecond {
				t.Errorf("%+v with a silent owner: %+v after %v", c, r, time.Since(start))
			}
			if r := ask(ctx, t, n, step{call: "tokens=ada,@hitsAddend=70"}.request()); r.err != nil {
				t.Errorf("%+v: a rule causes the error %v", c, r.err)
			}
			if r := ask(ctx, t, n, requestOf("client=b")); r.GetStatuses()[0].GetCode() != codeOver {
				t.Errorf("%+v: a block needs no owner, got %+v", c, r)
			}
		})
	}
}

func (n *testNode) top() (names []string) {
	for _, top := range activity.Merge(n.cfg.Engine.Top().Report(time.Now().UnixNano())).MostAsked {
		names = append(names, top.Policy+" "+top.Bucket)
	}
	slices.Sort(names)
	return names
}

func TestPoliciesSeeAuthorizationAsHash(t *testing.T) {
	runSteps(t, checked, "- {name: tokens, per: authorization, limit: 5, window: 1h}", []step{
		{"client=ada,authorization=Bearer canary", "200 tokens 4"},
		{"client=bob,authorization=bearer  canary", "200 tokens 3"},
	}, func(t *testing.T, n *testNode) {
		if diff := cmp.Diff([]string{"tokens authorization=sha256:" + httprate.Hash("canary")}, n.top()); diff != "" {
			t.Error(diff)
		}
	})
}

// FuzzCheck holds that no entry causes an error, and that none lets a visitor avoid its address's limit.
func FuzzCheck(f *testing.F) {
	for _, key := range []string{"path", "method", "tier", "api_key", "host", "address", "remote_address", "n", "a", ""} {
		f.Add(key, "/\xff%2", uint16(1))
		f.Add(key, "7", uint16(510))
	}
	n := newTestNode(f, checked)
	n.setPolicies(f, `
- {name: cost, scope: cost, limit: 1000000, window: 1s, cost: n}
- {name: wide, scope: wide, per: [a, b, c, d, e, f, g, h], limit: 1000000, window: 1s}
- {name: once, per: address, limit: 1, window: 366d}`)
	ask := func(key, value string) int {
		entries := []*common.RateLimitDescriptor_Entry{{Key: "remote_address", Value: "192.0.2.1"}, {Key: key, Value: value}}
		for _, name := range "abcdefgh" {
			entries = append(entries, &common.RateLimitDescriptor_Entry{Key: string(name), Value: value})
		}
		request := &rls.RateLimitRequest{Domain: "shop", Descriptors: []*common.RateLimitDescriptor{{Entries: entries}}}
		return httpStatus(n.answer(context.Background(), grpcRoute, onlyKey(""), request))
	}
	// The key of the bucket of wide has over 4,096 bytes.
	if got := ask("a", strings.Repeat("x", n.maxKey)); got != http.StatusOK {
		f.Fatalf("the first call got %d", got)
	}
	if want := " h=" + httprate.Hash(strings.Repeat("x", n.maxKey)); !strings.Contains(strings.Join(n.top(), "\n"), want) {
		f.Fatalf("got the buckets %q, want one with%s", n.top(), want)
	}
	f.Fuzz(func(t *testing.T, key, value string, repeats uint16) {
		if got := ask(key, strings.Repeat(value, int(repeats%1024))); got != http.StatusTooManyRequests {
			t.Errorf("got %d, want 429", got)
		}
	})
}

func TestRouteIsTheEndpointWithoutAPath(t *testing.T) {
	const policies = `
- {name: all, limit: 90, window: 1h}
- {name: charges, endpoint: POST /charges, limit: 5, window: 1h}
- {name: labelled, scope: labels, attr: {route: [checkout, "GET /cart"]}, limit: 3, window: 1h}
`
	const rule = "descriptors: [{key: route, value: PUT /rule, rate_limit: {name: rule, unit: hour, requests_per_unit: 2}}]"
	runSteps(t, checked+rule, policies, []step{
		{"client=ada|route=POST /charges", "200 charges 4"},
		{"client=ada,method=GET,route=POST /%63harges?a", "200 charges 3"},
		{"client=ada|route=GET /charges", "200 all 89"},
		{"client=ada|route=POST /charges|method=POST,path=/other", "200 all 88"},
		{"client=ada|route=GET /cart", "200 labelled 2"},
		{"client=ada|route=PUT /rule", "200 rule 1"},
		{"client=ada|route=POST /a/%2e%2e/charges", "429"},
	}, func(t *testing.T, n *testNode) {
		expectLogged(t, n, "lacks entries", 0)
	})
	runSteps(t, checked, policies, []step{
		{"client=ada|route=checkout", "200 labelled 2"},
		{"client=ada|route=new charges", "200 all 88"},
		{"client=ada|method=POST,route=/charges", "200 all 87"},
	}, nil)
	runSteps(t, checked+"descriptor_keys: {tier: route}", policies, []step{{"client=ada|route=POST /charges", "200 all 89"}}, nil)
}
