package envoy

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// The answers for all kinds of rules are tested with real servers, in tests/envoy. The tests here
// need a fake clock or a failing cluster.

func TestBadInputChargesNothing(t *testing.T) {
	// afterAda adds a descriptor after a valid one, which must not be charged either.
	afterAda := func(descriptor string) string { return strings.TrimSuffix(ada, "]}") + "," + descriptor + "]}" }
	for _, charge := range []string{"always", "allowed"} {
		forTransports(t, shop+"charge: "+charge, func(t *testing.T, n *testNode, ask askFunc) {
			cases := map[string]string{
				"domain: must not be empty":        strings.Replace(ada, "shop", "", 1),
				"descriptors: got 0":               `{"domain": "shop"}`,
				"[1].limit.unit: got UNKNOWN":      afterAda(`{"limit": {"requestsPerUnit": 1}}`),
				"[1].limit.unit: got 8":            afterAda(`{"limit": {"unit": 8}}`),
				"[1].limit.unit: got -1":           afterAda(`{"limit": {"unit": -1}}`),
				"multiplier: got 0":                afterAda(`{"limit": {"unit": "DAY", "unitMultiplier": 0}}`),
				"multiplier: got 367, want 1 to 3": afterAda(`{"limit": {"unit": "DAY", "unitMultiplier": 367}}`),
				"multiplier: got 4294967295":       afterAda(`{"limit": {"unit": "YEAR", "unitMultiplier": 4294967295}}`),
			}
			for want, request := range cases {
				if r := ask(t.Context(), t, n, request); r.status != http.StatusBadRequest || !strings.Contains(r.err.Error(), want) {
					t.Errorf("got %d, %v; want 400 with %q", r.status, r.err, want)
				}
			}
			if counts := n.Answers(); counts != nil {
				t.Errorf("bad input was counted: %v", counts)
			}
			if r := ask(t.Context(), t, n, ada); r.remaining() != 4 {
				t.Errorf("%+v, want 4 remaining", r)
			}
		})
	}
}

func TestLargestRequestIsAccepted(t *testing.T) {
	forTransports(t, shop, func(t *testing.T, n *testNode, ask askFunc) {
		descriptors := append(slices.Repeat([]string{"user=ada"}, 1023), strings.Repeat("a=b,", 14_336)+"a=b")
		r := ask(t.Context(), t, n, requestOf(descriptors...))
		if len(r.GetStatuses()) != 1024 {
			t.Fatalf("%+v", r)
		}
		for i, s := range r.GetStatuses()[:1023] {
			if (s.GetCode() == codeOver) != (i >= 5) || int(s.GetLimitRemaining()) != max(4-i, 0) {
				t.Errorf("status %d: %v", i, s)
			}
		}
	})
}

// TestJSONReplyBytes has spaces in a name, which must stay, and none between the tokens.
func TestJSONReplyBytes(t *testing.T) {
	const domain = shop + `
  - {key: zero, rate_limit: {unit: day, unit_multiplier: 1, name: "<ä>, \"b\""}}
  - {key: free, rate_limit: {unlimited: true}}
headers: true
`
	const want = `{"overallCode":"OVER_LIMIT","statuses":[` +
		`{"code":"OK","currentLimit":{"requestsPerUnit":5,"unit":"HOUR"},"limitRemaining":4,"durationUntilReset":"3600s"},` +
		`{"code":"OVER_LIMIT","currentLimit":{"name":"<ä>, \"b\"","unit":"DAY","unitMultiplier":1},"durationUntilReset":"86400s"},` +
		`{"code":"OK","limitRemaining":4294967295},{"code":"OK"}],"responseHeadersToAdd":[` +
		`{"key":"RateLimit-Limit","value":"0"},{"key":"RateLimit-Remaining","value":"0"},{"key":"RateLimit-Reset","value":"86400"}]}`
	withNode(t, domain, func(t *testing.T, n *testNode) {
		body := strings.NewReader(requestOf("user=a", "zero=b", "free=c", "none=d"))
		status, reply, err := n.JSON(t.Context(), onlyKey(""), body, -1)
		if status != http.StatusTooManyRequests || string(reply) != want {
			t.Errorf("got %d %s, %v; want 429 %s", status, reply, err, want)
		}
	})
}

func TestBadJSON(t *testing.T) {
	n := newTestNode(t, shop)
	with := func(field string) string { return "{" + field + "," + ada[1:] }
	for body, want := range map[string]string{
		"":                        "body: ",
		"[]":                      "unexpected token [",
		"{\n  7}":                 "(line 2:3)",
		ada + "x":                 "invalid value x",
		with(`"size": 1`):         `unknown field "size"`,
		with(`"domain": "x"`):     `duplicate field "domain"`,
		with(`"hitsAddend": 1.5`): "hitsAddend: 1.5",
		with(`"` + strings.Repeat("x", 9000) + `": 1`): "xxx...",
	} {
		if r := askJSON(t.Context(), t, n, body); r.status != http.StatusBadRequest || !strings.Contains(r.err.Error(), want) || len(r.err.Error()) > 300 {
			t.Errorf("%.40s: got %d, %v; want 400 with %q", body, r.status, r.err, want)
		}
	}
	if stats := n.cfg.Engine.Stats(); stats.Allowed[limit.FixedWindow] != 0 {
		t.Errorf("bad input was decided: %+v", stats)
	}
}

func TestNoReplyWithoutLease(t *testing.T) {
	for _, charge := range []string{"always", "allowed"} {
		forTransports(t, shop+"charge: "+charge, func(t *testing.T, n *testNode, ask askFunc) {
			n.noLease.Store(true)
			if r := ask(t.Context(), t, n, ada); r.status != http.StatusServiceUnavailable {
				t.Errorf("charge: %s: %+v, want 503", charge, r)
			}
			n.apply(t, shop+"on_error: closed\ncharge: "+charge)
			if r := ask(t.Context(), t, n, ada); r.status != http.StatusTooManyRequests {
				t.Errorf("charge: %s, on_error: closed: %+v, want 429", charge, r)
			}
		})
	}
}

func TestSilentOwnerIsAnsweredBeforeTheDeadline(t *testing.T) {
	for onError, want := range map[string]int{"open": 200, "local": 200, "closed": 429, "error": 503} {
		for _, charge := range []string{"always", "allowed"} {
			forTransports(t, shop+"charge: "+charge+"\non_error: "+onError, func(t *testing.T, n *testNode, ask askFunc) {
				n.remote.Store(true)
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
				defer cancel()
				start := time.Now()
				if r := ask(ctx, t, n, ada); r.status != want || time.Since(start) != 15*time.Millisecond {
					t.Errorf("charge: %s, on_error: %s: %+v after %v, want %d after 15ms", charge, onError, r, time.Since(start), want)
				}
			})
		}
	}
}

func TestStartingNodeDoesNotCallADomainUnknown(t *testing.T) {
	forTransports(t, "domain: other", func(t *testing.T, n *testNode, ask askFunc) {
		n.starting.Store(true)
		if r := ask(t.Context(), t, n, ada); r.status != http.StatusServiceUnavailable || !strings.Contains(r.err.Error(), "no leader") {
			t.Errorf("%+v, want 503 with the reason", r)
		}
	})
}

func TestResetAndEndOfWindow(t *testing.T) {
	withUnits := func(units int) string {
		return strings.Replace(ada, "}]}", fmt.Sprintf(`}], "hitsAddend": %d}`, units), 1)
	}
	forTransports(t, shop, func(t *testing.T, n *testNode, ask askFunc) {
		for _, step := range []struct {
			wait                            time.Duration
			units, status, remaining, reset int
		}{
			{0, 0, 200, 5, 3600},
			{1500 * time.Millisecond, 0, 200, 5, 3599},
			{0, 50, 429, 0, 3599},
			{time.Hour - 1500*time.Millisecond - 1, 1, 429, 0, 1},
			{1, 1, 200, 4, 3600}, // the excess ends with the window
		} {
			<-time.After(step.wait)
			r := ask(t.Context(), t, n, withUnits(step.units))
			if r.status != step.status || r.remaining() != step.remaining ||
				r.GetStatuses()[0].GetDurationUntilReset().AsDuration() != time.Duration(step.reset)*time.Second {
				t.Errorf("%+v: got %v", step, r)
			}
		}
	})
}

func TestResetOfTokenBucket(t *testing.T) {
	forTransports(t, `
domain: shop
charge: allowed
descriptors:
  - {key: user, rate_limit: {unit: minute, requests_per_unit: 6, algo: token-bucket, burst: 2}}
`, func(t *testing.T, n *testNode, ask askFunc) {
		for i, want := range []int64{10, 20, 10} { // until the bucket is full, and then until a retry passes
			if r := ask(t.Context(), t, n, ada); (r.status == 200) != (i < 2) || r.GetStatuses()[0].GetDurationUntilReset().GetSeconds() != want {
				t.Errorf("request %d: %v, want a reset of %ds", i, r, want)
			}
		}
	})
}

func TestHeaders(t *testing.T) {
	forTransports(t, `
domain: shop
headers: true
descriptors:
  - {key: a, rate_limit: {unit: minute, requests_per_unit: 3}}
  - {key: b, rate_limit: {unit: hour, requests_per_unit: 3}}
  - {key: one, rate_limit: {unit: day, requests_per_unit: 1}}
  - {key: x, rate_limit: {unit: minute}}
  - {key: y, rate_limit: {unit: hour}}
  - {key: free, rate_limit: {unlimited: true}}
`, func(t *testing.T, n *testNode, ask askFunc) {
		const format = "RateLimit-Limit=%d RateLimit-Remaining=%d RateLimit-Reset=%d "
		for keys, want := range map[string]string{
			"free other":         "",
			"free b=1 a=1 other": fmt.Sprintf(format, 3, 2, 3600),
			"a=2 one=2":          fmt.Sprintf(format, 1, 0, 86400),
			"one=3 x y one=4":    fmt.Sprintf(format, 0, 0, 3600),
		} {
			var got string
			for _, h := range ask(t.Context(), t, n, requestOf(strings.Fields(keys)...)).GetResponseHeadersToAdd() {
				got += h.GetKey() + "=" + h.GetValue() + " "
			}
			if got != want {
				t.Errorf("%s: got %q, want %q", keys, got, want)
			}
		}
	})
}

func TestAnswersAndStats(t *testing.T) {
	const kept = `
domain: shop
descriptors:
  - {key: user, rate_limit: {unit: hour, requests_per_unit: 1, name: users}}
`
	withNode(t, kept+`
  - {key: staff, rate_limit: {unlimited: true, replaces: [{name: users}]}}
  - {key: plan, value: free, descriptors: [{key: ip, shadow_mode: true, rate_limit: {unit: hour, requests_per_unit: 1}}]}
`, func(t *testing.T, n *testNode) {
		for _, request := range []string{
			ada, ada, requestOf("user=bob", "staff"), requestOf("plan=free,ip=1", "plan=free,ip=1", "secret=value"),
			strings.Replace(ada, "shop", "secret", 1), `{"domain": "shop", "descriptors": [{"limit": {"unit": "DAY"}}]}`,
		} {
			askJSON(t.Context(), t, n, request)
		}
		expect := func(want ...string) {
			t.Helper()
			var got []string
			for _, c := range n.Answers() {
				got = append(got, fmt.Sprintf("%s|%s|%s|%d", c.Domain, c.Rule, c.Answer, c.N))
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Error(diff)
			}
		}
		expect("||unmatched|1", "shop||unmatched|1", "shop|(override)|denied|1",
			"shop|plan=free,ip|shadow_allowed|1", "shop|plan=free,ip|shadow_denied|1", "shop|staff|allowed|1",
			"shop|users|allowed|1", "shop|users|denied|1", "shop|users|replaced|1")
		n.apply(t, kept)
		expect("||unmatched|1", "shop||unmatched|1", "shop|(override)|denied|1", "shop|users|allowed|1", "shop|users|denied|1", "shop|users|replaced|1")
		n.apply(t, "domain: other")
		expect("||unmatched|1")
		if stats := n.cfg.Engine.Stats(); stats.Allowed[limit.FixedWindow] != 2 || stats.Denied[limit.FixedWindow] != 2 {
			t.Errorf("%+v, want 2 allowed and 2 denied calls", stats)
		}
	})
}

func TestAnswersAreBounded(t *testing.T) {
	n := newTestNode(t, shop)
	c := &call{domain: n.domains.Load().Get("shop")}
	for i := range maxCounted + 5 {
		c.matches = append(c.matches, match{rule: &envoyconfig.Rule{Label: fmt.Sprint(i), Unlimited: true}})
	}
	n.answers.count(c)
	if got := len(n.answers.byRule); got != maxCounted {
		t.Errorf("%d rules have counters, want %d", got, maxCounted)
	}
}

func TestLogSaysWhereADescriptorEnded(t *testing.T) {
	n := newTestNode(t, "domain: shop\ndescriptors: [{key: plan, descriptors: [{key: user, rate_limit: {unlimited: true}}]}]")
	for request, want := range map[string]string{
		requestOf("plan=a,user=b", "plan=a,usr=b"):  `domain=shop descriptor=1 entry=1 key=usr value=b why="no node matches this entry"`,
		requestOf("plan=a"):                         `descriptor=0 entry=0 key=plan value=a why="the node of the last entry has no rate_limit"`,
		`{"domain": "shop", "descriptors": [{}]}`:   `descriptor=0 why="the descriptor has no entries"`,
		strings.Replace(ada, "shop", "shopping", 1): `domain=shopping descriptor=0 why="the domain is unknown"`,
	} {
		n.log.Reset()
		askJSON(t.Context(), t, n, request)
		if got := n.log.String(); !strings.Contains(got, want) || strings.Count(got, "\n") != 1 {
			t.Errorf("got %q, want one line with %s", got, want)
		}
	}
}

func FuzzJSON(f *testing.F) {
	for _, value := range []string{`"ada"`, `"\u0061\n\""`, `"\ud800"`, "\"\xff\"", `null`, `7`, `"a", "value": "b"`, `"a",`} {
		f.Add(strings.Replace(ada, `"ada"`, value, 1))
	}
	f.Add(requestOf("path=/a/b,user=x", "user=x", "user=x"))
	f.Add(`{"domain": "all", "hitsAddend": 9, "descriptors": [{"entries": [{"key": "user"}]}, {"entries": [{"key": "user"}], "isNegativeHits": true}]}`)
	f.Add(`{"domain": "shop", "descriptors": [{"hits_addend": "18446744073709551615", "limit": {"unit": 4, "unit_multiplier": 366}}]}`)
	n := newTestNode(f, shop+`
  - {key: path, value: /a*, share_threshold: true, descriptors: [{key: user, quota_mode: true, rate_limit: {unit: second}}]}
headers: true
---
domain: all
charge: allowed
descriptors: [{key: user, rate_limit: {unit: minute, requests_per_unit: 3, algo: sliding-log}}]
`)
	f.Fuzz(func(t *testing.T, body string) {
		n.log.Reset()
		r := askJSON(t.Context(), t, n, body)
		if r.status == http.StatusBadRequest && r.err != nil || len(body) > maxDescriptors { // it may be excessive
			return
		}
		request, _ := (&message{Buffer: *bytes.NewBufferString(body)}).decodeJSON()
		if r.err != nil || r.GetOverallCode() == 0 || (r.status == 429) != (r.GetOverallCode() == codeOver) ||
			len(r.GetStatuses()) != len(request.GetDescriptors()) {
			t.Fatalf("%+v", r)
		}
		for _, s := range r.GetStatuses() {
			if l := s.GetCurrentLimit(); s.GetCode() == 0 || l != nil && s.GetLimitRemaining() > l.GetRequestsPerUnit() {
				t.Fatalf("%v", s)
			}
		}
	})
}

func BenchmarkAnswer(b *testing.B) {
	n, request := newTestNode(b, shop), parseRequest(b, ada)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := n.answer(b.Context(), grpcRoute, onlyKey(""), request); err != nil {
			b.Fatal(err)
		}
	}
}
