package proxies_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// customerKey is the API key of a customer whose limit no flood reaches.
const customerKey = "key-of-acme"

// flood is a fixed number of requests from loopback addresses, sent as fast as they are answered.
type flood struct {
	conns, streams int    // with more than one stream, the connections speak HTTP/2
	rounds         int    // the requests of each stream
	addresses      int    // over which the connections are spread
	varied         bool   // each request has another path and an invented API key
	key            string // otherwise, its API key
}

func (f flood) requests() int { return f.conns * f.streams * f.rounds }

// TestFlood floods each proxy in front of three nodes. It keeps the examples' timeouts, so it needs a machine that
// does nothing else. With TEST_RELEASE_CHECK=1, it also sends 24,000 requests in each of these ways:
//
//   - over 4,000 connections, with the same request, and with another path and an invented API key each time
//   - over HTTP/2, with 80 connections of 100 streams, and with 4,000 of two
//   - from 200 addresses with a limit each
//   - from one address and from 200, while the nodes and the gateway are stopped for 80 ms of each 100 ms
//
// A customer that sends 12,000 requests over 4,000 connections must get all of them through. The examples for
// Kubernetes get only the flood with changing paths. The files of rlserver init for nginx and Envoy, which use TLS,
// get all floods. For nginx, they replace the example, which asks its gateway in the same way.
func TestFlood(t *testing.T) {
	if os.Getenv("RLSERVER_TEST_FLOOD") == "" {
		t.Skip("make test-flood runs this test")
	}
	shareFileLimit(t)
	for name, tc := range map[string]struct {
		flood
		limit   int // of each address
		starved bool
	}{
		"short":                    {flood{conns: 2000, streams: 1, rounds: 2, addresses: 1, varied: true}, 100, false},
		"one request":              {flood{conns: 4000, streams: 1, rounds: 6, addresses: 1}, 100, false},
		"paths and keys":           {flood{conns: 4000, streams: 1, rounds: 6, addresses: 1, varied: true}, 100, false},
		"HTTP2 with many streams":  {flood{conns: 80, streams: 100, rounds: 3, addresses: 1, varied: true}, 100, false},
		"HTTP2 with many sockets":  {flood{conns: 4000, streams: 2, rounds: 3, addresses: 1, varied: true}, 100, false},
		"200 addresses":            {flood{conns: 4000, streams: 1, rounds: 6, addresses: 200, varied: true}, 10, false},
		"starved":                  {flood{conns: 4000, streams: 1, rounds: 6, addresses: 1, varied: true}, 100, true},
		"starved by 200 addresses": {flood{conns: 4000, streams: 1, rounds: 6, addresses: 200, varied: true}, 10, true},
		"fast customer":            {flood{conns: 4000, streams: 1, rounds: 3, addresses: 1, key: customerKey}, 100, false},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "short" {
				servertest.BeforeRelease(t)
			}
			proxies := allProxies()
			delete(proxies, "nginx") // the files of init ask the gateway in the same way
			if name == "paths and keys" {
				for _, product := range []string{"envoy-gateway", "istio", "contour"} {
					proxies[product] = generated(t, product)
				}
			}
			t.Run("examples", func(t *testing.T) { tc.checkAll(t, proxies, tc.limit, tc.starved) })
			t.Run("init", func(t *testing.T) { // with TLS to the nodes
				d := newDeployment(t)
				tc.checkAll(t, map[string]proxy{"nginx": d.nginx(t), "envoy": d.envoy(t)}, tc.limit, tc.starved, d.tlsFlags()...)
			})
		})
	}
}

// TestFloodWithoutGateway checks that Caddy and Traefik do not take busy nodes for failed ones.
func TestFloodWithoutGateway(t *testing.T) {
	if os.Getenv("RLSERVER_TEST_FLOOD") == "" {
		t.Skip("make test-flood runs this test")
	}
	servertest.BeforeRelease(t)
	shareFileLimit(t)
	const limit = 100
	d := newDeployment(t)
	c := startFloodedCluster(t, limit, d.tlsFlags()...)
	c.gateway.Stop(t)
	f := flood{conns: 4000, streams: 1, rounds: 3, addresses: 1, varied: true}
	for i, p := range []proxy{d.caddy(t, caddy()), d.caddy(t, recentCaddy()), d.traefik(t)} {
		t.Run(p.name, func(t *testing.T) { f.check(t, c.startProxy(t, p), 1+i, limit) })
	}
}

// checkAll floods one proxy after the other, in front of nodes with the given flags.
func (f flood) checkAll(t *testing.T, proxies map[string]proxy, limit int, starved bool, flags ...string) {
	t.Helper()
	c := startFloodedCluster(t, limit, flags...)
	if starved {
		c.starve(t)
	}
	network := 0
	for name, p := range proxies {
		network++ // so that each proxy has its own buckets
		t.Run(name, func(t *testing.T) { f.check(t, c.startProxy(t, p, withHTTP2()...), network, limit) })
	}
	for _, n := range c.nodes {
		if log := n.Log.String(); strings.Contains(log, "took over slots") || strings.Contains(log, "is slow for the other") {
			t.Errorf("%s has taken a busy node for dead or slow", n.Name)
		}
	}
}

// shareFileLimit gives the proxies the limit of open files that Go has raised for this process.
func shareFileLimit(t *testing.T) {
	t.Helper()
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil || files.Cur < 16384 {
		t.Fatalf("a flood needs 16,384 open files, but the limit is %d (%v)", files.Cur, err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
}

func startFloodedCluster(t *testing.T, limit int, flags ...string) *cluster {
	t.Helper()
	c := startCluster(t, flags...)
	c.nodes[0].Do(t, "RL.CLIENT.SET acme TIER paying APIKEY "+customerKey)
	c.nodes[0].Do(t, fmt.Sprint("RL.POLICY.SET visitors WINDOW 1d LIMIT ", limit))
	c.settle(t)
	for _, n := range append(c.nodes, c.gateway) {
		servertest.Eventually(t, n.Name+" has the policy", func() bool { return strings.Contains(n.Do(t, "RL.POLICY.LIST"), "visitors") })
	}
	return c
}

// starve lets the nodes and the gateway run only for 20 ms of each 100 ms until the test ends, as a container's
// limit of CPU does.
func (c *cluster) starve(t *testing.T) {
	t.Helper()
	signalFor := func(signal syscall.Signal, length time.Duration) {
		for _, n := range append([]*harness.Node{c.gateway}, c.nodes...) {
			n.Signal(t, signal)
		}
		<-time.After(length) // the length of the fault, not a wait for a state
	}
	var starving sync.WaitGroup
	starving.Go(func() {
		for t.Context().Err() == nil {
			signalFor(syscall.SIGSTOP, 80*time.Millisecond)
			signalFor(syscall.SIGCONT, 20*time.Millisecond)
		}
	})
	t.Cleanup(starving.Wait)
}

// nginxHTTP2 is the host on which nginx speaks HTTP/2, because it cannot speak both versions at one address.
const nginxHTTP2 = "127.0.0.3"

// withHTTP2 returns the edits with which nginx and Caddy accept HTTP/2 without TLS.
func withHTTP2() []string {
	return []string{
		"backlog=4096;", "backlog=4096; listen " + nginxHTTP2 + ":8080 http2 backlog=4096;",
		"admin off", "admin off\nservers {\nprotocols h1 h2 h2c\n}",
	}
}

// check sends the flood from the network 127.0.N.0/24, and meanwhile a customer's requests from another address.
func (f flood) check(t *testing.T, s *site, network, limit int) {
	t.Helper()
	result := make(chan map[string]int, 1)
	go func() { result <- f.send(t.Context(), s, network) }()
	customer := 0
	for ; customer == 0 || len(result) == 0; customer++ {
		got, err := s.try(request{line: "GET /", headers: keys(customerKey)})
		if !got.passed() || s.limits(got).Get("RateLimit") == "" {
			t.Errorf("the customer got %d %v and the error %v, want a decision that allows", got.status, got.header, err)
			break
		}
	}
	outcomes, passed := <-result, int(s.flooded.Load())
	t.Logf("%d of %d requests have passed, and the customer's %d", passed, f.requests(), customer)
	least, most := 1, 5*limit*f.addresses
	if f.key == customerKey {
		least, most = f.requests(), f.requests()
	}
	if passed < least || passed > most || outcomes["200"]+outcomes["429"] != f.requests() {
		t.Errorf("got %.1000s, want %d to %d to pass, and 429 for the others", fmt.Sprint(outcomes), least, most)
	}
}

// send returns how often each status or error has occurred.
func (f flood) send(ctx context.Context, s *site, network int) map[string]int {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	addr := s.addr
	var protocols http.Protocols
	protocols.SetHTTP1(f.streams == 1)
	protocols.SetUnencryptedHTTP2(f.streams > 1)
	if f.streams > 1 && s.name == "nginx" {
		addr = strings.Replace(addr, "127.0.0.1", nginxHTTP2, 1)
	}
	var streams sync.WaitGroup
	answers := make(chan string, f.requests())
	transports := make([]*http.Transport, f.conns)
	for conn := range transports {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, byte(network), byte(1+conn%f.addresses))}}
		transports[conn] = &http.Transport{DialContext: dialer.DialContext, Protocols: &protocols, MaxConnsPerHost: 1}
		// Go's HTTP/2 server in Traefik and Caddy closes a connection whose settings it has not read within
		// two seconds. A flood can keep it that busy, so a customer's request opens each connection before.
		if f.streams > 1 {
			if answer := statusOfGet(ctx, transports[conn], addr+"/", customerKey); answer != "200" {
				return map[string]int{"before the flood: " + answer: 1}
			}
		}
	}
	for conn := range transports {
		for stream := range f.streams {
			streams.Go(func() {
				for round := range f.rounds {
					answers <- f.ask(ctx, transports[conn], addr, fmt.Sprint(conn, "-", stream, "-", round))
				}
			})
		}
	}
	streams.Wait()
	close(answers)
	for _, transport := range transports {
		transport.CloseIdleConnections()
	}
	outcomes := map[string]int{}
	for answer := range answers {
		outcomes[answer]++
	}
	return outcomes
}

func (f flood) ask(ctx context.Context, transport *http.Transport, addr, unique string) string {
	path, key := "/flood/", f.key
	if f.varied {
		path, key = path+unique, unique
	}
	return statusOfGet(ctx, transport, addr+path, key)
}

// statusOfGet returns the status of a request with an API key, or its error.
func statusOfGet(ctx context.Context, transport *http.Transport, target, key string) string {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+target, http.NoBody)
	if err != nil {
		return err.Error()
	}
	r.Header.Set("X-Api-Key", key)
	reply, err := transport.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer reply.Body.Close()
	if _, err := io.Copy(io.Discard, reply.Body); err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply.StatusCode)
}
