package proxies_test

import (
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// The statuses of a visitor's five requests for /three, in ascending order. Only a 200 has reached the application.
const (
	limitHolds = "[200 200 200 429 429]"
	allPass    = "[200 200 200 200 200]"
	allFail    = "[500 500 500 500 500]"
)

// TestCallersBehaveAlike takes every proxy and library through the same failures, one after the other.
func TestCallersBehaveAlike(t *testing.T) {
	t.Parallel()
	servertest.Long(t)
	c := startCallers(t)
	// The others give up a check that they have sent to a process which hangs or starts.
	forwardAuth := []string{"nginx", "caddy", "recent-caddy", "traefik"}
	for i, step := range []struct {
		name         string
		begin, after func(*testing.T)
		only         []string
		want         string
		except       map[string]string
	}{
		{name: "nothing fails", want: limitHolds},
		{name: "the gateway refuses the password", begin: c.setUser(">another ~* +@decide"), want: allFail},
		{name: "the user lacks the key", begin: c.setUser(">change-me ~other +@decide"), want: allFail},
		{name: "the user lacks the commands", begin: c.setUser(">change-me ~* +@read"), want: allFail, after: c.setUser(rightUser)},
		{name: "the gateway hangs", begin: c.pauseGateway, only: forwardAuth, want: limitHolds, after: c.resumeGateway},
		{name: "the gateway is down", begin: c.gateway.Stop, want: limitHolds},
		{name: "the nodes refuse the password", begin: c.setUser(">another ~* +@decide"), want: allFail, after: c.checkRefusal},
		{name: "the gateway starts", begin: c.startUnready, only: forwardAuth, want: limitHolds},
		{name: "no node answers", begin: c.stopNode, want: limitHolds, except: map[string]string{
			"nginx": allPass, "caddy": allPass, "recent-caddy": allPass, "envoy": allPass, "ext-authz": allPass,
			"traefik": "[503 503 503 503 503]",
		}},
	} {
		t.Run(step.name, func(t *testing.T) {
			if step.begin != nil {
				step.begin(t)
			}
			var visitors sync.WaitGroup // so that they wait for a timeout together
			for j, name := range slices.Sorted(maps.Keys(c.sites)) {
				if step.only != nil && !slices.Contains(step.only, name) {
					continue
				}
				want, differs := step.except[name]
				if !differs {
					want = step.want
				}
				visitors.Go(func() {
					if got := c.sites[name].fiveStatuses(fmt.Sprintf("127.0.%d.%d", 1+i, 1+j)); got != want {
						t.Errorf("%s: got %s, want %s", name, got, want)
					}
				})
			}
			visitors.Wait()
			if step.after != nil {
				step.after(t)
			}
		})
	}
}

// fiveStatuses sends five requests at once.
func (s *site) fiveStatuses(from string) string {
	statuses := make([]string, 5)
	var requests sync.WaitGroup
	for i := range statuses {
		requests.Go(func() {
			got, err := s.try(request{line: "GET /three", from: from})
			if statuses[i] = fmt.Sprint(got.status); err != nil || got.passed() != (got.status == http.StatusOK) {
				statuses[i] = fmt.Sprintf("%d with the body %q and the error %v", got.status, got.body, err)
			}
		})
	}
	requests.Wait()
	slices.Sort(statuses)
	return fmt.Sprint(statuses)
}

// callers are sites that know a gateway and a node, and allow each address three requests for /three.
type callers struct {
	gateway, node *harness.Server
	users         string // the ACL file
	sites         map[string]*site
}

const rightUser = ">change-me ~* +@decide"

func usersWith(proxy string) string {
	return "user ops on >ops-secret ~* +@all\nuser proxy on " + proxy + "\n"
}

func startCallers(t *testing.T) *callers {
	t.Helper()
	const python = "../../.cache/python/bin/python"
	servertest.Need(t, python, "--version")
	for _, p := range allProxies() {
		servertest.Need(t, p.probe...)
	}
	c := &callers{users: servertest.WriteFile(t, "users.acl", usersWith(rightUser))}
	gateways := servertest.WriteFile(t, "gateway-secret", strings.Repeat("g", 32))
	start := func(flags ...string) *harness.Server {
		return harness.StartServer(t, append(flags, "--acl-file", c.users, "--gateway-secret-file", gateways,
			"--addr", servertest.FreeAddr(t), "--http-addr", servertest.FreeAddr(t), "--grpc-addr", servertest.FreeAddr(t))...)
	}
	c.node = start("--bootstrap-expect", "1", "--bus-addr", servertest.FreeAddr(t),
		"--cluster-secret-file", servertest.WriteFile(t, "secret", strings.Repeat("m", 32)))
	operator(t, c.node).Expect(t, "RL.POLICY.SET three LIMIT 3 WINDOW 1d ENDPOINT /three", ":")
	applyExampleDomain(t, c.node, "--user", "ops", "--password-file", servertest.WriteFile(t, "password", "ops-secret"))
	// The longer timeouts keep the gateway from using the fallback on a busy machine.
	c.gateway = start("--role", "gateway", "--join", c.node.BusAddr, "--raft-multiplier", "4")

	urls := []string{"redis://proxy:change-me@" + c.gateway.Addr, "redis://proxy:change-me@" + c.node.Addr}
	c.sites = map[string]*site{
		"go":     startGoApplication(t, urls),
		"node":   startApplication(t, urls, "node", installNode(t)),
		"python": startApplication(t, urls, "env", "PYTHONPATH=../../client/python", python, "-B", "testdata/app.py", "three"),
	}
	for name, p := range allProxies() {
		if p.speaksGRPC() {
			c.sites[name] = p.start(t, c.gateway.GRPCAddr+","+c.node.GRPCAddr)
			continue
		}
		c.sites[name] = p.start(t, c.node.HTTPAddr, initGateway, c.gateway.HTTPAddr,
			nginxTimeout, "_timeout 2s", "header_timeout 30s", "header_timeout 4s", "HeaderTimeout: 20s", "HeaderTimeout: 4s")
	}
	return c
}

func startGoApplication(t *testing.T, urls []string) *site {
	t.Helper()
	limiter, err := client.New(client.Options{Addrs: urls, Timeout: servertest.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { limiter.Close() })
	return &site{addr: serveSite(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		visitor, _, _ := net.SplitHostPort(r.RemoteAddr)
		switch d, err := limiter.Allow(r.Context(), visitor, client.Limit{Units: 3, Window: 24 * time.Hour}); {
		case err != nil:
			w.WriteHeader(http.StatusInternalServerError)
		case !d.Allowed:
			w.WriteHeader(http.StatusTooManyRequests)
		default:
			_, _ = io.WriteString(w, `{"Line": "passed"}`)
		}
	}))}
}

// setUser returns a step that changes the user proxy in the processes that run.
func (c *callers) setUser(rules string) func(*testing.T) {
	return func(t *testing.T) {
		t.Helper()
		servertest.ReplaceFile(t, c.users, []byte(usersWith(rules)))
		for _, s := range []*harness.Server{c.gateway, c.node} {
			select {
			case <-s.Exited:
			default:
				s.Signal(t, syscall.SIGHUP)
				s.ExpectLog(t, "users reloaded")
			}
		}
	}
}

// checkRefusal checks what visitors and the operator see of a wrong password, and then corrects it.
func (c *callers) checkRefusal(t *testing.T) {
	t.Helper()
	for name := range allProxies() {
		// A visitor's own password must not reach rlserver.
		got := c.sites[name].expect(t, request{line: "GET /three", headers: []string{basic("ops:ops-secret")}}, http.StatusInternalServerError)
		if challenge := got.header.Get("WWW-Authenticate"); challenge != "" {
			t.Errorf("%s: the visitor got the challenge %q", name, challenge)
		}
	}
	_, status := servertest.HTTPGet(t, "http://"+c.node.AdminAddr+"/v1/status", "ops", "ops-secret")
	for _, entrance := range []string{"on --grpc-addr", "on --http-addr", "over RESP"} {
		if !strings.Contains(status, "refused the user proxy from 127.0.0.1 "+entrance+": wrong password") {
			t.Errorf("the status lacks the refused login %s: %.2000s", entrance, status)
		}
	}
	c.setUser(rightUser)(t)
}

func (c *callers) pauseGateway(t *testing.T) {
	t.Helper()
	c.gateway.Signal(t, syscall.SIGSTOP)
}

// resumeGateway also checks that the gateway charges none of the checks that the nodes have decided.
func (c *callers) resumeGateway(t *testing.T) {
	t.Helper()
	c.gateway.Signal(t, syscall.SIGCONT)
	awaitAbandoned(t, c.gateway, "http-addr", 5*5) // of four proxies, nginx has sent each check twice
}

// startUnready gives the gateway's HTTP port to a process that answers 503, until the step ends.
func (c *callers) startUnready(t *testing.T) {
	t.Helper()
	harness.NewNode(t, "unready").Start(t, "--join", servertest.FreeAddr(t), "--http-addr", c.gateway.HTTPAddr)
	servertest.AwaitListener(t, c.gateway.HTTPAddr, nil)
}

func (c *callers) stopNode(t *testing.T) {
	t.Helper()
	c.node.Stop(t)
	for _, s := range c.sites {
		s.awaitOutage(t)
	}
}
