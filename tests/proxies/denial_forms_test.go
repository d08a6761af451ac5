package proxies_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// withEachProxy runs a test for each example. limiter is the address of a node from startEnvoyNode.
func withEachProxy(t *testing.T, test func(t *testing.T, p proxy, limiter string)) {
	t.Helper()
	node := startEnvoyNode(t, servertest.FreeAddr(t), examplePassword)
	for name, p := range allProxies() {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			if p.speaksGRPC() {
				test(t, p, node.GRPCAddr)
			} else {
				test(t, p, node.HTTPAddr)
			}
		})
	}
}

// appEdits makes an example pass its requests to app.
func appEdits(t *testing.T, app http.HandlerFunc) []string {
	t.Helper()
	web := httptest.NewServer(app)
	t.Cleanup(web.Close)
	port := portOf(web.Listener.Addr().String())
	return []string{":9000", ":" + port, "port_value: 9000", "port_value: " + port}
}

func TestDenialIsJSON(t *testing.T) {
	t.Parallel()
	withEachProxy(t, func(t *testing.T, p proxy, limiter string) {
		t.Helper()
		if p.name == "envoy" {
			t.Skip("the rate limit filter has a body only for a busy denial")
		}
		s := p.start(t, limiter)
		for _, r := range []request{login(), {line: "POST /login", body: "user=ada"}} {
			got := s.expect(t, r, http.StatusTooManyRequests)
			var problem httprate.Problem
			if err := json.Unmarshal([]byte(got.body), &problem); err != nil || problem.Detail == "" {
				t.Fatalf("got %s: %v", got.body, err)
			}
			want := httprate.Denied("login", 1, 0)
			want.Detail = problem.Detail
			if diff := cmp.Diff(want, problem) + cmp.Diff([]string{httprate.ProblemType}, got.header["Content-Type"]); diff != "" {
				t.Errorf("%s (-want +got):\n%s", r.line, diff)
			}
		}
	})
}

// TestNginxDenialWithoutABody has a limiter that sends nginx no body for a denial.
func TestNginxDenialWithoutABody(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	limiter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer limiter.Close()
	got := nginx().start(t, limiter.Listener.Addr().String()).expect(t, request{line: "GET /a.html"}, http.StatusTooManyRequests)
	if got.body != `{"title":"Too many requests","status":429}`+"\n" || got.header.Get("Content-Type") != httprate.ProblemType {
		t.Errorf("got %v %s", got.header, got.body)
	}
}

func TestDeniedGRPCCall(t *testing.T) {
	t.Parallel()
	const method = "/shop.Orders/Get"
	node := startEnvoyNode(t, servertest.FreeAddr(t), examplePassword)
	operator(t, node).Expect(t, "RL.POLICY.SET calls LIMIT 0 ENDPOINT "+method, ":")
	for name, p := range allProxies() {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			var reached atomic.Int64
			edits := appEdits(t, func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == method {
					reached.Add(1)
				}
			})
			// nginx takes HTTP/2 without TLS only on a port of its own.
			h2 := servertest.FreeAddr(t)
			edits = append(edits, "backlog=4096;", "backlog=4096; listen "+h2+" http2;", "admin off", "admin off\nservers {\nprotocols h1 h2c\n}")
			limiter := node.HTTPAddr
			if p.speaksGRPC() {
				limiter = node.GRPCAddr
			}
			s := p.start(t, limiter, edits...)
			if name != "nginx" {
				h2 = s.addr
			}

			conn, err := grpc.NewClient("passthrough:///"+h2, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			for _, subtype := range []string{"", "proto"} {
				err := conn.Invoke(t.Context(), method, new(emptypb.Empty), new(emptypb.Empty), grpc.CallContentSubtype(subtype))
				if status.Code(err) != codes.ResourceExhausted {
					t.Errorf("with the subtype %q: got %v, want ResourceExhausted", subtype, err)
				}
			}

			// Older libraries for gRPC ignore Grpc-Status unless the status is 200, which Traefik cannot send.
			want := http.StatusOK
			if name == "traefik" {
				want = http.StatusTooManyRequests
			}
			got := s.expect(t, request{line: "POST " + method, headers: []string{"Content-Type: application/grpc"}}, want)
			if got.header.Get("Grpc-Status") != "8" || got.body != "" {
				t.Errorf("a visitor who claims to speak gRPC got %v %s", got.header, got.body)
			}
			s.expect(t, request{line: "POST " + method, headers: []string{"Content-Type: application/grpcx"}}, http.StatusTooManyRequests)
			if !p.speaksGRPC() { // Envoy ignores the method
				s.expect(t, request{line: "GET " + method, headers: []string{"Content-Type: application/grpc"}}, http.StatusTooManyRequests)
			}
			if n := reached.Load(); n > 0 {
				t.Errorf("%d denied calls have reached the application", n)
			}
		})
	}
}

// TestApplicationsOwnLimitHeaders has an application that sends each header with the value 776 if it is asked to.
func TestApplicationsOwnLimitHeaders(t *testing.T) {
	t.Parallel()
	withEachProxy(t, func(t *testing.T, p proxy, limiter string) {
		t.Helper()
		s := p.start(t, limiter, appEdits(t, func(w http.ResponseWriter, r *http.Request) {
			for _, name := range httprate.FieldNames() {
				w.Header()[name] = r.URL.Query()["own"]
			}
		})...)
		counted, uncounted := s.send(t, request{line: "GET /pages/1?own=776"}), s.send(t, request{line: "GET /free?own=776"})
		without := s.send(t, request{line: "GET /free"})
		ours := p.name == "caddy" || p.name == "ext-authz"
		for _, name := range httprate.FieldNames() {
			if got := counted.header[name]; len(got) != 1 || (got[0] != "776") != ours || got[0] == "" || got[0][0] == '{' {
				t.Errorf("%s is %q, want one value (that of rlserver: %t)", name, got, ours)
			}
			if got := uncounted.header[name]; !slices.Equal(got, []string{"776"}) {
				t.Errorf("without a policy, %s is %q, want the application's", name, got)
			}
			if got := without.header[name]; got != nil {
				t.Errorf("%s is %q, although nobody has sent it", name, got)
			}
		}
	})
}

// TestCaddyKeepsItsHeaders has a site that looks at the application's response, and one that replaces it with an error.
func TestCaddyKeepsItsHeaders(t *testing.T) {
	t.Parallel()
	const routes = importCheck + `reverse_proxy 127.0.0.1:9000 {
			@failed status 5xx
			handle_response @failed {
				error 502
			}
			@missing status 404
			handle_response @missing {
				respond "not here" 404
			}
		}
		handle_errors {
			respond sorry
		}`
	withEachCaddy(t, func(t *testing.T, p proxy) {
		t.Helper()
		s := startCaddy(t, p, startNode(t, servertest.FreeAddr(t), examplePassword).HTTPAddr, caddySite(routes))
		for _, status := range []string{"200", "404", "500"} {
			expectLimits(t, s, s.send(t, request{line: "GET /pages/1?status=" + status}), "pages", "1000")
		}
	})
}
