package cluster_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// verifiedSite is a proxy that asks a gateway of three nodes. tests/proxies verifies the real proxies.
type verifiedSite struct {
	node, gateway *harness.Node
	client        *http.Client
	url           string

	address string // what it reports in place of the visitor's
	cost    int
	before  func(*http.Request) // runs before the check, and may change the request
}

func withVerifiedSite(t *testing.T, test func(*testing.T, *verifiedSite)) {
	t.Helper()
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t, withGateways(t)...)
		ln := servertest.Listen(t)
		s := &verifiedSite{node: nodes[0], client: servertest.HTTPClient(t), url: "http://" + ln.Addr().String(), before: func(*http.Request) {}}
		s.gateway = startGateway(t, "gateway", nodes[1], "--http-addr", "127.0.0.1:0")
		server := &http.Server{Handler: s, ReadHeaderTimeout: time.Minute}
		go func() { _ = server.Serve(ln) }()
		t.Cleanup(func() { server.Close() })
		test(t, s)
	})
}

func (s *verifiedSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.before(r)
	if r.URL.Path == "/moved" {
		http.Redirect(w, r, "/orders", http.StatusMovedPermanently)
		return
	}
	peer, _, _ := net.SplitHostPort(r.RemoteAddr)
	status, header := s.ask(cmp.Or(s.address, peer), r.RequestURI)
	maps.Copy(w.Header(), header)
	w.WriteHeader(status)
}

func (s *verifiedSite) ask(visitor, uri string) (int, http.Header) {
	check := fmt.Sprint("http://", s.gateway.HTTPAddr, "/v1/forward-auth?client=address&cost=", cmp.Or(s.cost, 1))
	req, _ := http.NewRequest(http.MethodHead, check, http.NoBody)
	req.Header = http.Header{"X-Forwarded-For": {visitor}, "X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {uri}}
	response, err := s.client.Do(req)
	if err != nil {
		return http.StatusBadGateway, nil
	}
	response.Body.Close()
	return response.StatusCode, response.Header
}

// verify runs the command, and checks that it has left no policy. It returns the output in one line.
func (s *verifiedSite) verify(ctx context.Context, t *testing.T, exit int, path string, flags ...string) string {
	t.Helper()
	var out strings.Builder
	code := cli.Run(ctx, append([]string{"verify", s.url + path, "--url", "http://" + s.node.AdminAddr}, flags...), cli.Process{
		LookupEnv: func(string) (string, bool) { return "", false }, Stdout: &out, Stderr: &out, Dial: servertest.SocketsOf(t).Dial,
	})
	if code != exit {
		t.Errorf("verify %s exits with %d, want %d:\n%s", path, code, exit, &out)
	}
	if list := s.node.Do(t, "RL.POLICY.LIST"); strings.Contains(list, "verify") {
		t.Errorf("policies are left: %s", list)
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

func expectTexts(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("want %q in: %s", text, got)
		}
	}
}

func TestVerifyAffectsNoOtherVisitor(t *testing.T) {
	withVerifiedSite(t, func(t *testing.T, s *verifiedSite) {
		requests := 0
		s.before = func(r *http.Request) {
			requests++
			// A policy that reads the query would refuse the second and the third.
			for _, uri := range []string{r.RequestURI + "x", "/orders?q=" + strings.Repeat("x", 9000), "/orders#x"} {
				if status, header := s.ask("192.0.2.7", uri); status != http.StatusOK || header.Get("Ratelimit") != "" {
					t.Errorf("during request %d, another visitor gets %d and %v for %.60s", requests, status, header, uri)
				}
			}
		}
		got := s.verify(t.Context(), t, 0, "/caf%C3%A9/a%20b?page=2#top")
		expectTexts(t, got, "ok Each request was counted once", "ok rlserver saw the right path: GET /café/a b",
			"ok rlserver saw this machine's address: 127.0.0.1", "A load balancer on this machine would have the same address",
			"ok A forged X-Forwarded-For", "ok The request above the limit got 429", "None of your policies limits this request")
		if requests != 5 {
			t.Errorf("the site got %d requests", requests)
		}
		if history := harness.Run(t, "history", "--json", "--url", "http://"+s.node.AdminAddr); strings.Count(history.Stdout, `"id"`) != 1 {
			t.Errorf("want one change in the history, got %+v", history)
		}
	})
}

func TestInterruptedVerifyLeavesNoPolicy(t *testing.T) {
	withVerifiedSite(t, func(t *testing.T, s *verifiedSite) {
		for last := 1; last <= 5; last++ {
			ctx, cancel := context.WithCancel(t.Context())
			s.before = func(r *http.Request) {
				if r.URL.RawQuery[len(r.URL.RawQuery)-1] == byte('0'+last) {
					cancel()
				}
			}
			expectTexts(t, s.verify(ctx, t, 1, "/orders"), "interrupted")
			cancel()
		}

		// If the command is killed, its policies expire.
		s.before = func(r *http.Request) {
			if strings.HasSuffix(r.URL.RawQuery, "=5") {
				marker, _, _ := strings.Cut(r.URL.RawQuery, "=")
				<-time.After(time.Minute)
				if list := s.node.Do(t, "RL.POLICY.LIST"); strings.Contains(list, marker) {
					t.Errorf("after a minute: %s", list)
				}
			}
		}
		expectTexts(t, s.verify(t.Context(), t, 1, "/orders"), "no answer within 10s")
		<-time.After(time.Minute)
	})
}

func TestVerifyNamesWhatKeepsItFromCounting(t *testing.T) {
	withVerifiedSite(t, func(t *testing.T, s *verifiedSite) {
		s.node.Do(t, "RL.POLICY.SET health EXEMPT ENDPOINT /health")
		s.node.Do(t, "RL.POLICY.SET login LIMIT 1 WINDOW 1h ENDPOINT /login")
		s.node.Do(t, "RL.POLICY.SET orders LIMIT 100 WINDOW 1h ENDPOINT /orders")
		s.node.Do(t, "RL.POLICY.SET trial LIMIT 100 WINDOW 1h SCOPE trial MODE shadow")
		s.node.Do(t, "RL.POLICY.SET lifted LIMIT 100 WINDOW 1h SCOPE lifted")
		s.node.Do(t, "RL.POLICY.SET lifts EXEMPT SCOPE lifted ENDPOINT /orders")
		expectTexts(t, s.verify(t.Context(), t, 1, "/health"), "FAIL rlserver did not count", "Cause: The exemption health lifts all limits")
		expectTexts(t, s.verify(t.Context(), t, 1, "/login"), "got status 429", "Cause: One of your own limits or blocks")
		if got := s.verify(t.Context(), t, 0, "/orders"); !strings.HasSuffix(got, "Your policies that limit this request: orders") {
			t.Error(got)
		}
		s.before = func(r *http.Request) {
			if r.URL.Path != "/moved" {
				t.Error("the command has followed a redirect")
			}
		}
		expectTexts(t, s.verify(t.Context(), t, 1, "/moved"), `Cause: The site redirects to "/orders"`)
	})
}

func TestVerifyBehindARouter(t *testing.T) {
	withVerifiedSite(t, func(t *testing.T, s *verifiedSite) {
		for visitor, seen := range map[string]string{"203.0.113.7": "203.0.113.7", "2001:db8:1:2::7": "2001:db8:1:2::/64"} {
			s.address = visitor
			expectTexts(t, s.verify(t.Context(), t, 1, "/"), "FAIL rlserver saw the address "+seen+" in place of 127.0.0.1",
				"add --address", "skip The denial")
			expectTexts(t, s.verify(t.Context(), t, 0, "/", "--address", visitor), "this machine's address: "+visitor)
			expectTexts(t, s.verify(t.Context(), t, 1, "/", "--address", "203.0.113.8"), "Cause: "+seen+" is a load balancer")
		}
	})
}

func TestVerifyForgesThePath(t *testing.T) {
	withVerifiedSite(t, func(t *testing.T, s *verifiedSite) {
		s.before = func(r *http.Request) { r.RequestURI = cmp.Or(r.Header.Get("X-Forwarded-Uri"), r.RequestURI) }
		expectTexts(t, s.verify(t.Context(), t, 1, "/orders"), "FAIL A forged X-Forwarded-Uri replaced the path")
	})
}

func TestVerifyTellsACostFromTwoChecks(t *testing.T) {
	withVerifiedSite(t, func(t *testing.T, s *verifiedSite) {
		for _, s.cost = range []int{2, 5000} {
			expectTexts(t, s.verify(t.Context(), t, 0, "/"), "ok Each request was counted once")
		}
		s.cost, s.before = 1, func(r *http.Request) { s.ask("127.0.0.1", r.RequestURI) }
		expectTexts(t, s.verify(t.Context(), t, 1, "/"), "FAIL rlserver counted 3 requests 6 times")
	})
}
