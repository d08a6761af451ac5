package proxies_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rlserver/rlserver/cmd/rlserver/cli"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// No bucket regains a unit during a test, because a log has another time than the decision.
const replayedPolicies = `
policies:
  - {name: office, exempt: true, attr: {address: 127.0.1.1}}
  - {name: probes, exempt: true, endpoint: GET /health}
  - {name: abuse, limit: 0, scope: blocks, attr: {address: 127.0.9.0/24}}
  - {name: anonymous, limit: 6, window: 1d, penalty: 1h}
  - {name: stricter, limit: 1, window: 1d, mode: shadow}
  - {name: pro, tier: pro, limit: 12, window: 1d, algo: sliding-log}
  - {name: logins, scope: logins, endpoint: POST /login, per: address, prefix4: 24, limit: 3, window: 1d}
  - {name: quoted, scope: quoted, endpoint: '/a"b', per: [], limit: 2, window: 1d}
`

// loggingProxy is a proxy whose edits make it write the file access.log.
type loggingProxy struct {
	proxy

	edits    []string
	keyField string // "" if the log has no API keys
}

func loggingProxies() map[string]loggingProxy {
	nginxJSON := func(escape string) []string {
		return []string{"access_log /var/log/nginx/access.log rlserver;", `log_format json escape=` + escape +
			` '{"time":"$time_iso8601","remote_addr":"$remote_addr","request":"$request","key":"$http_x_api_key"}';
			access_log access.log json;`}
	}
	caddyLog := []string{"request>headers>X-Api-Key delete", ""}
	// The example's own log goes to another file.
	envoyDefault := []string{"/dev/stdout", "/dev/null", "access_log:", `access_log:
                  - typed_config: {path: access.log, "@type": type.googleapis.com/envoy.extensions.access_loggers.file.v3.FileAccessLog}`}
	envoyKey := []string{"json_format:", `json_format:
                          key: "%REQ(x-api-key)%"`}
	return map[string]loggingProxy{
		"nginx combined":       {nginx(), nil, ""},
		"nginx JSON":           {nginx(), nginxJSON("json"), "key"},
		"nginx unescaped JSON": {nginx(), nginxJSON("default"), "key"},
		"caddy":                {caddy(), caddyLog, "request.headers.X-Api-Key"},
		"recent caddy":         {recentCaddy(), caddyLog, "request.headers.X-Api-Key"},
		"traefik common":       {traefik(), []string{"format: json", "format: common"}, ""},
		"traefik JSON":         {traefik(), []string{"X-Ratelimit-Denied-By: keep", "X-Api-Key: keep"}, "request_X-Api-Key"},
		"envoy default":        {envoy(), envoyDefault, ""},
		"envoy JSON":           {envoy(), envoyKey, "key"},
	}
}

// TestReplayDeniesTheSameRequests replays the log of a real proxy after each request, and compares the
// denials so far with those of the live server.
func TestReplayDeniesTheSameRequests(t *testing.T) {
	t.Parallel()
	policies := servertest.WriteFile(t, "limits.yaml", replayedPolicies)
	clients := servertest.WriteFile(t, "clients.csv", "client,tier,api_key\nacme,pro,key-1\nacme,pro,key-2\n")
	for name, p := range loggingProxies() {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			node := harness.StartServer(t, harness.ProxyFlags()...)
			apply(t, node, "policies", policies)
			admin := harness.Dial(t, node.Addr, nil)
			args := []string{"replay", "--json", "--policies", policies, "-"}
			if p.keyField != "" {
				admin.Expect(t, "RL.CLIENT.SET acme TIER pro APIKEY key-1 APIKEY key-2", ":")
				args = append(args, "--clients", clients, "--field", "api_key="+p.keyField)
			}
			limiter := node.HTTPAddr
			if p.name == "envoy" {
				apply(t, node, "envoy", servertest.WriteFile(t, "shop.yaml", "domain: shop\npolicies: true\n"))
				limiter = node.GRPCAddr
			}
			compareWithReplay(t, p.start(t, limiter, p.edits...), args)
		})
	}
}

// TestReplayBehindABalancer has a visitor invent entries of X-Forwarded-For, which the proxies log as its address.
func TestReplayBehindABalancer(t *testing.T) {
	t.Parallel()
	const trusted = "10.0.0.0/8," + balancer
	policies := servertest.WriteFile(t, "limits.yaml", "policies: [{name: all, limit: 5, window: 1d}]")
	edits := []string{
		"client=address", "client=address&trusted=" + trusted,
		"auto_https off", "auto_https off\nservers {\ntrusted_proxies static " + balancer + "\n}",
		"trustForwardHeader: false", "trustForwardHeader: true",
		"  web:", "  web:\n    forwardedHeaders: {trustedIPs: [" + balancer + "]}",
	}
	for _, name := range []string{"recent caddy", "traefik common"} {
		t.Run(name, func(t *testing.T) {
			p := loggingProxies()[name]
			servertest.Need(t, p.probe...)
			node := harness.StartServer(t, harness.ProxyFlags()...)
			apply(t, node, "policies", policies)
			s := p.start(t, node.HTTPAddr, slices.Concat(edits, p.edits)...)
			var log []byte
			denied := 0
			for n := range 20 {
				mark := fmt.Sprintf("?n-%d-", n)
				header := fmt.Sprintf("X-Forwarded-For: 203.0.113.%d, 198.51.100.7, 10.0.0.%d", n, n)
				r := request{from: balancer, line: "GET /" + mark, headers: []string{header}}
				if s.send(t, r).status == http.StatusTooManyRequests {
					denied++
				}
				log = append(log, s.awaitLogLine(t, mark)...)
			}
			got, stderr := replay(t, log, "replay", "--json", "--policies", policies, "--trusted", trusted, "-")
			// A log cannot tell this visitor from a further balancer.
			const hint = "warning: 20 of 20 requests name a visitor in X-Forwarded-For, but count for a sender such as 198.51.100.7; " +
				"if that is your load balancer or CDN, name its ranges with --trusted\n"
			if denied != 15 || got != (replayed{20, denied}) || stderr != hint {
				t.Errorf("the proxy denied %d, and the replay has %+v\n%s%s", denied, got, stderr, log)
			}
		})
	}
}

type replayed struct{ Requests, Denied int }

func replay(t *testing.T, log []byte, args ...string) (report replayed, warnings string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cli.Run(t.Context(), args, cli.Process{Stdin: bytes.NewReader(log), Stdout: &stdout, Stderr: &stderr})
	if err := json.Unmarshal(stdout.Bytes(), &report); err != nil {
		t.Fatalf("%v\n%s%s", err, &stderr, log)
	}
	return report, stderr.String()
}

func compareWithReplay(t *testing.T, s *site, args []string) {
	t.Helper()
	const requests = 80
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	var log []byte
	denied := 0
	for n := 1; n <= requests; n++ {
		mark := fmt.Sprintf("?n-%d-", n)
		r := request{
			from: pick("127.0.1.1", "127.0.9.9", "127.0.2.1", "127.0.2.2", "127.0.2.2", "127.0.3.1", "127.0.3.1"),
			line: pick("GET /", "GET /health", "GET /HEALTH", "POST /login", "POST /%6Cogin/", `GET /a"b`) + mark,
			headers: []string{
				"X-Api-Key: " + pick("key-1", "Bearer key-2", "unknown", ""),
				"X-Forwarded-For: 127.0.1.1", `User-Agent: a" "127.0.1.1" [b] "c`,
			},
		}
		got := s.send(t, r)
		if got.status == http.StatusTooManyRequests {
			denied++
		}
		line := s.awaitLogLine(t, mark)
		log = append(log, line...)

		if report, stderr := replay(t, log, args...); report != (replayed{n, denied}) {
			t.Fatalf("after status %d for %s: got %+v, want %d denied\n%s", got.status, line, report, denied, stderr)
		}
	}
	if denied < requests/4 || denied > requests*3/4 {
		t.Errorf("%d of %d requests were denied, so the comparison shows little", denied, requests)
	}
}

func (s *site) awaitLogLine(t *testing.T, mark string) (line []byte) {
	t.Helper()
	servertest.Eventually(t, "the log has "+mark, func() bool {
		log, _ := os.ReadFile(filepath.Join(s.dir, "access.log")) // it may not exist yet
		for line = range bytes.Lines(log) {
			if bytes.Contains(line, []byte(mark)) {
				return bytes.HasSuffix(line, []byte("\n"))
			}
		}
		return false
	})
	return line
}
