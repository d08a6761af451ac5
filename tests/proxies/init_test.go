package proxies_test

import (
	"cmp"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// initGateway is the address of the gateway in the files of rlserver init.
const initGateway = "127.0.0.1:9378"

// deployment is the directory of rlserver init, in which the proxy has the examples' password.
type deployment string

func newDeployment(t *testing.T) deployment {
	t.Helper()
	d := deployment(t.TempDir())
	d.init(t, "127.0.0.1", "127.0.0.2", "127.0.0.3")
	servertest.ReplaceFile(t, string(d)+"/operator/proxy.secret", []byte(examplePassword))
	return d
}

func (d deployment) init(t *testing.T, args ...string) {
	t.Helper()
	if got := harness.Run(t, append([]string{"init", "--out", string(d)}, args...)...); got.Exit != 0 {
		t.Fatalf("%+v", got)
	}
}

func (d deployment) tlsFlags() []string {
	return []string{"--http-tls", "--grpc-tls", "--tls-cert", string(d) + "/127.0.0.1/server.crt", "--tls-key", string(d) + "/127.0.0.1/server.key"}
}

// configure gives p the files that init writes with the flags, and in them the examples' addresses of the nodes.
func (d deployment) configure(t *testing.T, p proxy, flags ...string) proxy {
	t.Helper()
	d.init(t, flags...)
	copied := t.TempDir()
	p.files = string(d) + "/proxy"
	p.copyFiles(t, copied, strings.NewReplacer(".2:9379", ".1:9380", ".3:9379", ".1:9381",
		`.2", port_value: 10379`, `.1", port_value: 10380`, `.3", port_value: 10379`, `.1", port_value: 10381`))
	p.files = copied
	return p
}

func (d deployment) envoy(t *testing.T) proxy {
	t.Helper()
	return d.configure(t, extAuthz(), "--proxy", "envoy", "--listen", "127.0.0.1:8080")
}

func (d deployment) traefik(t *testing.T) proxy {
	t.Helper()
	return d.configure(t, traefik(), "--proxy", "traefik", "--listen", "127.0.0.1:8080")
}

// nginx returns a site that passes on every upgrade, as nginx's manual shows.
func (d deployment) nginx(t *testing.T) proxy {
	t.Helper()
	p := d.configure(t, nginx(), "--proxy", "nginx")
	servertest.ReplaceFile(t, filepath.Join(p.files, "nginx.conf"), []byte(servertest.PageBlocks(t, "docs/reference/deployment.md", "nginx")[0]+`
		http {
			include /etc/rlserver/proxy/http.conf;
			access_log off;
			map $http_upgrade $connection_upgrade { default upgrade; "" close; }
			server {
				listen 127.0.0.1:8080 backlog=4096;
				include /etc/rlserver/proxy/server.conf;
				proxy_http_version 1.1;
				proxy_set_header Upgrade $http_upgrade;
				proxy_set_header Connection $connection_upgrade;
				include /etc/rlserver/proxy/headers.conf;
				location / { proxy_pass http://127.0.0.1:9000; }
			}
		}`))
	return p
}

// caddy returns a site that has its application in a handle block.
func (d deployment) caddy(t *testing.T, p proxy) proxy {
	t.Helper()
	p = d.configure(t, p, "--proxy", "caddy")
	servertest.ReplaceFile(t, filepath.Join(p.files, "Caddyfile"), []byte(`{
			admin off
		}
		import /etc/rlserver/proxy/outage.caddy
		http://:8080 {
			bind 127.0.0.1
			handle /other/* {
				import /etc/rlserver/proxy/check.caddy
				reverse_proxy 127.0.0.1:9000
			}
			handle {
				import /etc/rlserver/proxy/check.caddy
				reverse_proxy 127.0.0.1:9000
			}
		}`))
	return p
}

// TestIncludedParts checks that a site with the parts of rlserver init behaves as the examples do.
func TestIncludedParts(t *testing.T) {
	t.Parallel()
	servertest.Long(t)
	d := newDeployment(t)
	for name, c := range map[string]struct {
		proxy
		gateway string // if empty, the node stands in for it
		flags   []string
	}{
		"nginx":                     {proxy: d.nginx(t)},
		"nginx without its gateway": {d.nginx(t), servertest.FreeAddr(t), append(d.tlsFlags(), "--grpc-addr", "127.0.0.1:0")},
		"caddy":                     {proxy: d.caddy(t, caddy())},
		"recent caddy":              {proxy: d.caddy(t, recentCaddy())},
		"caddy without its gateway": {d.caddy(t, caddy()), servertest.FreeAddr(t), append(d.tlsFlags(), "--grpc-addr", "127.0.0.1:0")},
	} {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, c.probe...)
			node := startNode(t, servertest.FreeAddr(t), examplePassword, c.flags...)
			s := c.start(t, node.HTTPAddr, initGateway, cmp.Or(c.gateway, node.HTTPAddr))
			checkDecisions(t, s)
			if name == "caddy without its gateway" { // a failed check must not count as an outage
				checkOddRequests(t, s)
			}
			node.Stop(t)
			checkOpen(t, s)
		})
	}
}

// TestProxiesVerifyNodes checks that no password goes to a node of another CA, whose answer would be a denial.
func TestProxiesVerifyNodes(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	own, other := newDeployment(t), newDeployment(t)
	node := startEnvoyNode(t, servertest.FreeAddr(t), examplePassword, own.tlsFlags()...)
	withoutGateway := func(p proxy) *site {
		servertest.Need(t, p.probe...)
		s := p.start(t, node.HTTPAddr, initGateway, servertest.FreeAddr(t))
		s.awaitOutage(t)
		return s
	}
	expectStatus(t, withoutGateway(own.traefik(t)), login(), http.StatusTooManyRequests)
	if got := withoutGateway(other.traefik(t)).send(t, login()); got.status < http.StatusBadGateway {
		t.Errorf("Traefik got %d from a node of another CA", got.status)
	}
	for d, want := range map[deployment]int{own: http.StatusTooManyRequests, other: http.StatusOK} {
		expectStatus(t, withoutGateway(d.nginx(t)), login(), want)
		expectStatus(t, withoutGateway(d.caddy(t, recentCaddy())), login(), want)
		expectStatus(t, d.envoy(t).start(t, node.GRPCAddr), login(), want)
	}
}
