package envoy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const soldPlans = `policies:
  - {name: key, scope: keys, per: api_key, limit: 3, window: 1h}
  - {name: rate, limit: 100, window: 1h}
  - {name: quota, scope: quota, tier: pro, cost: price, limit: 10, overage: 5, window: 1mo, algo: fixed-window}
  - {name: embed, price: 5, endpoint: POST /embed}
  - {name: models, price: 0, endpoint: GET /models}
`

// visit asks a node whether a visitor with the value of a header may send a request.
type visit func(t *testing.T, n *harness.Node, key, method, path string) (allowed bool)

func entrances() map[string]visit {
	envoy := func(over func(*testing.T, *harness.Server) transport) visit {
		return func(t *testing.T, n *harness.Node, key, method, path string) bool {
			t.Helper()
			status, _ := over(t, n.Server)(t, fmt.Appendf(nil, `{"domain": "api", "hitsAddend": 1, "descriptors": [{"entries": [
				{"key": "api_key", "value": %q}, {"key": "method", "value": %q}, {"key": "path", "value": %q}]}]}`, key, method, path))
			return status == http.StatusOK
		}
	}
	return map[string]visit{"envoy-grpc": envoy(overGRPC), "envoy-json": envoy(overJSON), "forward-auth": forwardAuth, "json": checkOverHTTP}
}

const authPath = "/v1/forward-auth?client=address&api_key=header:X-Api-Key"

func forwardAuth(t *testing.T, n *harness.Node, key, method, path string) bool {
	t.Helper()
	header := http.Header{
		"X-Api-Key": {key}, "X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Method": {method}, "X-Forwarded-Uri": {path},
	}
	return passes(t, n, http.MethodGet, authPath, header, "")
}

func checkOverHTTP(t *testing.T, n *harness.Node, key, method, path string) bool {
	t.Helper()
	body := fmt.Sprintf(`{"client": "visitor", "api_key": %q, "uri": %q}`, key, method+" "+path)
	return passes(t, n, http.MethodPost, "/v1/check", http.Header{"Content-Type": {"application/json"}}, body)
}

func passes(t *testing.T, n *harness.Node, method, path string, header http.Header, body string) bool {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.HTTPAddr+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header, req.Close = header, true
	reply, err := servertest.HTTPClient(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil || reply.StatusCode != http.StatusOK && reply.StatusCode != http.StatusTooManyRequests {
		t.Fatalf("%s: %s %s, %v", path, reply.Status, text, err)
	}
	return reply.StatusCode == http.StatusOK && !strings.Contains(string(text), `"allowed":false`)
}

// seller is a cluster with a gateway, soldPlans, and a customer with two keys for each entrance.
type seller struct {
	t     *testing.T
	nodes []*harness.Node
}

func newSeller(t *testing.T) *seller {
	t.Helper()
	flags := clusterFlags(t)
	s := &seller{t, harness.BalancedNodes(t, flags...)}
	gateway := &harness.Node{Name: "gateway", Dir: t.TempDir(), Flags: flags}
	gateway.Start(t, "--role", "gateway", "--join", s.nodes[0].BusAddr).ExpectReady(t)
	s.nodes = append(s.nodes, gateway)
	for name := range entrances() {
		s.nodes[0].Do(t, fmt.Sprintf("RL.CLIENT.SET %s TIER pro APIKEY canary-%[1]s-1 APIKEY canary-%[1]s-2", name))
	}
	apply(t, s.nodes[0].Server, servertest.WriteFile(t, "domain.yaml", "domain: api\npolicies: true\n"))
	s.expect("5 added", "policies", "apply", servertest.WriteFile(t, "plans.yaml", soldPlans))
	harness.WaitPolicy(t, s.nodes, "models")
	return s
}

// expect runs a subcommand, whose output must have want and no API key.
func (s *seller) expect(want string, args ...string) string {
	s.t.Helper()
	r := harness.Run(s.t, append(args, "--url", "http://"+s.nodes[0].AdminAddr)...)
	if text := strings.Join(strings.Fields(r.Stdout), " "); !strings.Contains(text, want) || strings.Contains(text+r.Stderr, "canary") {
		s.t.Errorf("%q: %+v, want %q and no key", args, r, want)
	}
	return r.Stdout
}

func (s *seller) expectUsed(customer string, want int64) {
	s.t.Helper()
	_, quota, _ := strings.Cut(s.nodes[1].Do(s.t, "RL.USAGE "+customer), "policy quota ")
	if used := harness.NumberAfter(quota, " used :"); used != want {
		s.t.Errorf("%s has used %d units of its quota, want %d", customer, used, want)
	}
}

func TestPlansAtEveryEntrance(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newSeller(t)
		for name, ask := range entrances() {
			first, second := "canary-"+name+"-1", "canary-"+name+"-2"
			for i, step := range []struct {
				key, method, path string
				allowed           bool
			}{
				{first, "POST", "/embed", true},
				{"Token " + first, "POST", "//%45mbed/", true},
				{"bearer " + first + " x", "GET", "/models", true},
				{"Bearer " + first, "GET", "/models", false}, // the key's rate counts free requests too
				{second, "POST", "/embed", true},             // as overage
				{second, "POST", "/embed", false},
				{second, "GET", "/models", true},
			} {
				if got := ask(t, s.nodes[i%len(s.nodes)], step.key, step.method, step.path); got != step.allowed {
					t.Errorf("%s: %+v: allowed is %v", name, step, got)
				}
			}
			s.expectUsed(name, 15)
		}

		<-time.After(5 * time.Second) // until all have reported their denials
		bucket := "api_key=sha256:" + client.KeyHash("canary-json-1")
		keyFile := servertest.WriteFile(t, "key", "canary-json-1\n")
		s.expect(bucket, "top", "--policy", "key")
		s.expect(bucket, "usage", "key")
		s.expect("--policy key --bucket "+bucket, "explain", "json")
		s.expect("Denied. Passes again in 19m", "explain", "--api-key-file", keyFile, "--endpoint", "GET /models")
		s.expect("this request costs 5, by the price embed", "explain", "json", "--endpoint", "POST /embed")
		s.expect("Buckets reset: 3.", "reset", "json")
		s.expect("Buckets reset: 1.", "reset", "json", "--policy", "quota")

		t.Log("a wrong price and its undo")
		s.expect("PRICE 5 -> 1", "policies", "apply", servertest.WriteFile(t, "plans.yaml", strings.Replace(soldPlans, "price: 5", "price: 1", 1)))
		<-time.After(time.Second)
		checkOverHTTP(t, s.nodes[3], "canary-json-1", "POST", "/embed")
		s.expectUsed("json", 1)
		history := s.expect("PRICE 5", "history", "embed", "--json")
		s.expect("PRICE 1 -> 5", "undo", fmt.Sprint(harness.NumberAfter(strings.ReplaceAll(history, " ", ""), `"id":`)))
		<-time.After(time.Second)
		checkOverHTTP(t, s.nodes[3], "canary-json-1", "POST", "/embed")
		s.expectUsed("json", 6)

		t.Log("a cost of 1 wins over the price")
		header := http.Header{
			"X-Api-Key": {"canary-json-2"}, "X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Method": {"POST"}, "X-Forwarded-Uri": {"/embed"},
		}
		passes(t, s.nodes[0], http.MethodGet, authPath+"&cost=1", header, "")
		passes(t, s.nodes[1], http.MethodPost, "/v1/check", http.Header{}, `{"client": "json", "uri": "POST /embed", "cost": 1}`)
		s.expectUsed("json", 8)
		forwardAuth(t, s.nodes[0], "canary-json-2", "POST", "/embed")
		s.expectUsed("json", 13)
	})
}
