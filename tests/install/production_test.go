package install

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/provider"
)

const (
	productionPage  = "docs/operating/production.md"
	maintenancePage = "docs/operating/maintenance.md"
	upgradePage     = "docs/operating/upgrading.md"
	proxyHost       = "10.0.0.5"
)

// block returns the page's first block of commands that contains a text.
func block(t *testing.T, page, text string) string {
	t.Helper()
	blocks := servertest.PageBlocks(t, page, "sh")
	i := slices.IndexFunc(blocks, func(block string) bool { return strings.Contains(block, text) })
	if i < 0 {
		t.Fatalf("%s has no commands with %q", page, text)
	}
	return blocks[i]
}

// TestFailoverInProduction follows the page "Deploy to production" with each proxy, and then kills a node. It keeps
// all timeouts, so it needs a machine that does nothing else.
func TestFailoverInProduction(t *testing.T) {
	if os.Getenv("RLSERVER_TEST_FAILOVER") == "" {
		t.Skip("make test-failover runs this test")
	}
	servertest.NeedRoot(t)
	dist := t.TempDir()
	build := strings.ReplaceAll(block(t, productionPage, "make build"), "amd64", runtime.GOARCH)
	run(t, root, "env", "PGO=off", "DIST="+dist, "sh", "-ec", build)
	start := func(t *testing.T) *site {
		t.Helper()
		t.Parallel()
		s := newSite(t)
		s.add(t, 5, 6, 7)
		s.run(t, "cp -r "+dist+" dist")
		s.runOn(t, proxyHost, "caddy respond --listen 127.0.0.1:9000 hello &>/run/application.log &")
		return s
	}
	t.Run("maintenance", func(t *testing.T) {
		servertest.BeforeRelease(t)
		start(t).maintain(t)
	})
	t.Run("rare maintenance", func(t *testing.T) {
		servertest.BeforeRelease(t)
		start(t).maintainRarely(t)
	})
	t.Run("tokens", func(t *testing.T) {
		servertest.BeforeRelease(t)
		start(t).addTokens(t)
	})
	for _, proxy := range []string{"nginx", "caddy", "traefik", "envoy"} {
		t.Run(proxy, func(t *testing.T) {
			s := start(t)
			s.deploy(t, proxy)
			s.useUpBuckets(t)
			switch proxy {
			case "nginx":
				s.addAndRemove(t)
				s.checkRefusals(t)
			case "caddy":
				s.underTraffic(t, "secrets", func() { s.changeSecrets(t, "proxy,gateway") })
			case "traefik":
				s.checkOldTraefik(t)
				s.startApplications(t)
			case "envoy":
				s.leaveEnvoyBehind(t)
			}
			s.killNode(t)
			if proxy != "envoy" {
				s.runOn(t, proxyHost, "systemctl kill rlserver-gateway")
				s.expectLimit(t, "direct")
			}
			if proxy == "traefik" {
				s.run(t, "touch killed")
				s.awaitApplications(t, "after the kill: used [0] [0] new [1] [1]")
			}
		})
	}
	t.Run("growth", func(t *testing.T) { start(t).grow(t) })
}

func (s *site) deploy(t *testing.T, proxy string) {
	t.Helper()
	s.run(t, strings.ReplaceAll(block(t, productionPage, "rlserver init"), "nginx", proxy))
	s.run(t, block(t, productionPage, "operator/deploy"))
	s.run(t, block(t, productionPage, "rlserver status"))
	s.run(t, block(t, productionPage, "apply production/"))
	save := func(language, path string) {
		s.runOn(t, proxyHost, "cat >"+path+" <<'END'\n"+servertest.PageBlocks(t, productionPage, language)[0]+"END")
		s.runOn(t, proxyHost, block(t, productionPage, "restart "+proxy))
	}
	switch proxy {
	case "nginx":
		save("nginx", "/etc/nginx/conf.d/api.conf")
	case "caddy":
		save("caddyfile", "/etc/caddy/Caddyfile")
	default:
		s.startProxy(t, proxy)
	}
	s.await(t, "the proxy reaches the application", "curl -sf http://"+proxyHost+":8080/")

	const requests = `curl -s -o /dev/null -w '%{http_code}\n' 'http://` + proxyHost + `:8080/?n=[1-300]' | sort -u`
	s.expect(t, requests, "200")
	s.await(t, "top lists the visitor", "rlserver top --policy everybody | grep -F "+operatorHost)
	s.run(t, block(t, productionPage, "limits.yaml"))
	s.run(t, "rlserver reset "+operatorHost) // the page has sent no requests so far
	verified := strings.TrimSpace(servertest.PageBlocks(t, productionPage, "text")[0])
	if proxy == "traefik" {
		const note = "      Note:  An allowed request got no rate limit headers. Traefik gives them\n" +
			"             only to the application. Elsewhere, something removes them.\n"
		verified = strings.Replace(verified, "ok    The request above", note+"ok    The request above", 1)
	}
	s.expect(t, block(t, productionPage, "rlserver verify"), verified)
	s.expect(t, requests, "200\n429")
}

// addTokens checks that the gateway has the settings for tokens before nginx asks about one.
func (s *site) addTokens(t *testing.T) {
	t.Helper()
	s.deploy(t, "nginx")
	s.useUpBuckets(t)
	issuer := provider.New(t)
	for _, host := range []string{"10.0.0.5", "10.0.0.6", "10.0.0.7"} {
		s.runOn(t, host, `echo '{"keys": [`+issuer.Key()+`]}' >/etc/keys.json`)
	}
	s.underTraffic(t, "tokens", func() {
		s.run(t, "rlserver init --out production --jwks /etc/keys.json --jwt-issuer "+provider.Issuer+" --jwt-audience "+provider.Audience)
		s.run(t, deployCommand)
	})
	token := issuer.Sign(t, provider.Claims{"sub": "ada"})
	s.run(t, `echo 'policies: [{name: only-ada, client: ada, limit: 7, window: 1d}]' | rlserver policies apply --yes -`)
	s.awaitPolicy(t, "only-ada")
	s.run(t, "curl -si -H 'Authorization: Bearer "+token+"' http://"+proxyHost+":8080/ | grep only-ada")
}

// startProxy starts Traefik or Envoy.
func (s *site) startProxy(t *testing.T, proxy string) {
	t.Helper()
	command := strings.TrimSpace(block(t, productionPage, "/etc/rlserver/proxy/"+proxy))
	s.runOn(t, proxyHost, command+" &>/run/"+proxy+".log &")
}

// checkOldTraefik checks that deploy gives no routes to a Traefik that would not read their password.
func (s *site) checkOldTraefik(t *testing.T) {
	t.Helper()
	s.runOn(t, proxyHost, "sed -i 's|directory: .*|filename: /etc/rlserver/proxy/dynamic.yml|' /etc/rlserver/proxy/traefik.yml")
	if got := s.try(t, deployCommand); got.Exit != 1 || !strings.Contains(got.Stderr, "and restart Traefik there. Nothing was changed.") {
		t.Errorf("got %+v, want a refusal", got)
	}
	s.runOn(t, proxyHost, "cp "+s.dir+"/production/proxy/traefik.yml /etc/rlserver/proxy")
}

// startApplications runs the page's program in one process, followed by testdata/applications.py.
func (s *site) startApplications(t *testing.T) {
	t.Helper()
	programs := strings.Join(servertest.PageBlocks(t, productionPage, "python"), "\n")
	s.run(t, block(t, productionPage, "app.env")+fmt.Sprintf("cat - %s >applications.py <<'END'\n%sEND\n"+
		"PYTHONPATH=%s %s -u applications.py &>/run/applications.log &",
		absolute(t, "testdata/applications.py"), programs, absolute(t, root+"/client/python"), absolute(t, root+"/.cache/python/bin/python")))
	s.awaitApplications(t, "before the kill: used [1] [1]")
}

func (s *site) awaitApplications(t *testing.T, line string) {
	t.Helper()
	s.await(t, "the applications print "+line, "grep -Fx '"+line+"' /run/applications.log")
}

func (s *site) expect(t *testing.T, script, want string) {
	t.Helper()
	if got := s.run(t, script); got != want {
		t.Fatalf("%s\nprints %q, want %q", script, got, want)
	}
}

// await repeats a script until it succeeds.
func (s *site) await(t *testing.T, what, script string) {
	t.Helper()
	var last servertest.Result
	defer func() {
		if last.Exit != 0 {
			t.Logf("%+v", last)
		}
	}()
	servertest.Eventually(t, what, func() bool {
		last = s.try(t, script)
		return last.Exit == 0
	})
}

// awaitHealthy waits until the nodes have equal shares of the slots.
func (s *site) awaitHealthy(t *testing.T, nodes int) {
	t.Helper()
	s.await(t, "the cluster is healthy", block(t, productionPage, "rlserver status")+
		fmt.Sprintf("rlserver status --json | jq -e '[.nodes[] | select(.slots >= %d)] | length == %d'", 16384/nodes-1, nodes))
}

// ask returns a script that sends a request for each of 30 buckets, and prints the statuses that occur.
func ask(buckets string) string {
	return fmt.Sprintf(`curl -s -o /dev/null -w '%%{http_code}\n' 'http://%s:8080/%s[1-30]' | sort -u`, proxyHost, buckets)
}

// useUpBuckets leaves used buckets on every node. Nobody but their owner can allow a request.
func (s *site) useUpBuckets(t *testing.T) {
	t.Helper()
	s.run(t, `echo 'policies: [{name: once, endpoint: "/*", per: path.1, limit: 1, window: 1d, on_error: closed}]' | rlserver policies apply -`)
	s.awaitPolicy(t, "once")
	s.expectLimit(t, "used")
}

// awaitPolicy waits until the nodes and the gateway have a policy.
func (s *site) awaitPolicy(t *testing.T, name string) {
	t.Helper()
	s.await(t, "the policy has arrived", `for url in ${RLSERVER_CLI_URL//,/ }; do rlserver policies export --url $url | grep `+name+`; done
		test -e production/proxy/gateway.conf || exit 0
		ssh `+proxyHost+` rlserver policies export --url http://127.0.0.1:8378 --user monitor \
			--password-file $PWD/production/operator/monitor.secret | grep `+name)
}

// expectLimit checks that new buckets allow one request, and that those of useUpBuckets are still empty.
func (s *site) expectLimit(t *testing.T, newBuckets string) {
	t.Helper()
	s.expect(t, ask(newBuckets), "200")
	s.expect(t, ask(newBuckets), "429")
	s.expect(t, ask("used"), "429")
}

// crash kills a node, but not within the second whose counts it may lose.
func (s *site) crash(t *testing.T, host string) {
	t.Helper()
	servertest.Always(t, 1100*time.Millisecond, "the buckets are empty", func() bool { return s.run(t, ask("used")) == "429" })
	s.runOn(t, host, "systemctl kill rlserver")
}

func (s *site) killNode(t *testing.T) {
	t.Helper()
	s.crash(t, "10.0.0.5") // the first node in every list
	s.expect(t, ask("used"), "429")
	s.await(t, "the other nodes decide for all slots", `for host in 10.0.0.6 10.0.0.7; do
			curl -s --cacert $RLSERVER_CLI_CA -u monitor:$(cat production/operator/monitor.secret) https://$host:8379/metrics
		done | awk '$1 == "rlserver_slots_owned" { sum += $2 } END { exit sum != 16384 }'`)
	if got := s.try(t, "rlserver status"); got.Exit != 1 || !strings.Contains(got.Stdout, "10.0.0.5 is down") {
		t.Errorf("status does not name the dead node: %+v", got)
	}
	s.expectLimit(t, "later")
}
