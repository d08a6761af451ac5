package proxies_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	// recovery is how long after a node's failure a request may pass without a limit.
	recovery = 3 * time.Second
	// faultLength leaves time after the recovery, in which each request must get its decision.
	faultLength = recovery + 2500*time.Millisecond
	// lastMoments is how long before a crash a charge may be lost, as cluster/DESIGN.md says.
	lastMoments = 1050 * time.Millisecond
	// customers is the number of clients of each kind, which is enough for every node to own some.
	customers = 12
	// pace is the pause of a visitor after two requests.
	pace = 80 * time.Millisecond
	// timeout is that of the applications.
	timeout = 200 * time.Millisecond
)

// TestFailover sends requests through each proxy and package, one at a time, while each of three nodes is killed,
// paused and stopped. It keeps the examples' timeouts, so it needs a machine that does nothing else.
func TestFailover(t *testing.T) {
	if os.Getenv("RLSERVER_TEST_FAILOVER") == "" {
		t.Skip("make test-failover runs this test")
	}
	c := startCluster(t)
	sites := c.startSites(t)
	traffic := map[string]*ledger{}
	for name := range sites {
		traffic[name] = c.addCustomers(t, name)
	}
	c.settle(t)

	var visitors sync.WaitGroup
	done := make(chan struct{})
	end := sync.OnceFunc(func() { close(done); visitors.Wait() })
	defer end()
	for name, s := range sites {
		visitors.Go(func() { traffic[name].visit(s, done) })
	}
	var stalls []event
	visitors.Go(func() { stalls = watchForStalls(done) })
	for _, kind := range []string{"kill", "pause", "stop"} {
		for _, n := range c.nodes {
			c.disturb(t, kind, n)
		}
	}
	end()

	t.Logf("the machine has stalled %d times", len(stalls))
	for _, l := range traffic {
		l.checkLimits(t, slices.Concat(c.events, stalls))
	}
	c.checkBills(t, traffic)
}

// cluster is three nodes and a gateway, with what has happened to them.
type cluster struct {
	nodes   []*harness.Node
	gateway *harness.Node
	events  []event
	unknown int // the units that ended processes have allowed by their fallback, and could not charge for certain
}

// event is a time in which a request may lack its decision.
type event struct {
	kind      string // kill, pause, stop, return or stall
	at, until time.Time
}

// watchForStalls returns the times at which this process could not run for half a timeout. The servers then could not either.
func watchForStalls(done <-chan struct{}) (stalls []event) {
	for {
		before := time.Now()
		select {
		case <-done:
			return stalls
		case <-time.After(timeout / 10):
		}
		if time.Since(before) > timeout/2 {
			stalls = append(stalls, event{"stall", before, time.Now().Add(recovery)})
		}
	}
}

func startCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	secret := []string{"--gateway-secret-file", servertest.WriteFile(t, "gateway-secret", strings.Repeat("g", 32))}
	c := &cluster{}
	for _, name := range []string{"n1", "n2", "n3"} {
		n := harness.NewNode(t, name)
		n.Env, n.Flags = []string{faultinject.Impatient + "=1"}, slices.Concat(flags, secret, []string{"--shutdown-delay", "1s"})
		for _, flag := range []string{"--addr", "--bus-addr", "--http-addr", "--grpc-addr"} { // the same after a restart
			n.Flags = append(n.Flags, flag, servertest.FreeAddr(t))
		}
		c.nodes = append(c.nodes, n)
	}
	first := harness.Bootstrap(t, c.nodes...)[0]
	c.gateway = &harness.Node{Name: "gateway", Dir: t.TempDir(), Env: first.Env, Flags: secret}
	join := c.addresses(func(n *harness.Node) string { return n.BusAddr })
	c.gateway.Start(t, "--role", "gateway", "--join", join, "--http-addr", "127.0.0.1:0").ExpectReady(t)
	applyExampleDomain(t, first.Server)
	first.Do(t, "RL.POLICY.SET paying TIER paying LIMIT 1000000 WINDOW 1y ALGO fixed-window")
	first.Do(t, "RL.POLICY.SET spent TIER spent LIMIT 10 WINDOW 1y ALGO fixed-window")
	return c
}

// addresses returns one address of each node, separated by commas.
func (c *cluster) addresses(of func(*harness.Node) string) string {
	return of(c.nodes[0]) + "," + of(c.nodes[1]) + "," + of(c.nodes[2])
}

func (c *cluster) startSites(t *testing.T) map[string]*site {
	t.Helper()
	resp := strings.Split(c.addresses(func(n *harness.Node) string { return n.Addr }), ",")
	python := func(kind string) *site {
		const program = "../../.cache/python/bin/python"
		servertest.Need(t, program, "--version")
		return startApplication(t, resp, "env", "PYTHONPATH=../../client/python", program, "-B", "testdata/app.py", kind)
	}
	sites := map[string]*site{
		"python": python("wsgi"), "python-asyncio": python("asgi"), "node": startApplication(t, resp, "node", installNode(t)),
	}
	for name, p := range allProxies() {
		sites[name] = c.startProxy(t, p)
	}
	return sites
}

// startProxy starts a proxy as its example says: with its timeouts, and with the nodes and the gateway.
func (c *cluster) startProxy(t *testing.T, p proxy, edits ...string) *site {
	t.Helper()
	servertest.Need(t, p.probe...)
	limiters := c.addresses(func(n *harness.Node) string { return n.HTTPAddr })
	if p.speaksGRPC() {
		limiters = c.addresses(func(n *harness.Node) string { return n.GRPCAddr })
	}
	return p.withTimeouts().start(t, limiters, append(edits, initGateway, c.gateway.HTTPAddr)...)
}

// installNode installs the package as the manual says, and returns the path of an application that uses it.
func installNode(t *testing.T) string {
	t.Helper()
	servertest.Need(t, "npm", "--version")
	dir := t.TempDir()
	source, err1 := filepath.Abs("../../client/node")
	app, err2 := os.ReadFile("testdata/app.mjs")
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	install := exec.Command("npm", "install", "--install-links", "--no-audit", "--prefer-offline", "--prefix", dir, source)
	if got := servertest.RunToEnd(t, install); got.Exit != 0 {
		t.Fatalf("npm install: %+v", got)
	}
	servertest.ReplaceFile(t, filepath.Join(dir, "app.mjs"), app)
	return filepath.Join(dir, "app.mjs")
}

// startApplication runs a command whose last arguments are a port and the addresses of the nodes.
func startApplication(t *testing.T, nodes []string, command ...string) *site {
	t.Helper()
	s := &site{addr: servertest.FreeAddr(t)}
	_, port, _ := strings.Cut(s.addr, ":")
	app := servertest.Start(t, exec.Command(command[0], slices.Concat(command[1:], []string{port}, nodes)...))
	servertest.AwaitListener(t, s.addr, app.Exited)
	return s
}

// addCustomers adds paying clients, and some whose quota is used up. Each has its name as its API key.
func (c *cluster) addCustomers(t *testing.T, site string) *ledger {
	t.Helper()
	billed := time.Now().UTC().AddDate(0, 0, -10).Format(time.DateOnly) // so that no window ends during the test
	l := &ledger{site: site}
	for i := range customers {
		for _, tier := range []string{"paying", "spent"} {
			c.nodes[0].Do(t, fmt.Sprintf("RL.CLIENT.SET %s TIER %s APIKEY %[1]s ANCHOR %[3]s", l.client(tier, i), tier, billed))
		}
		c.nodes[0].Do(t, "RL.CHECK "+l.client("spent", i)+" COST 10")
	}
	return l
}

// settle waits until each node has a third of the slots, and each slot a replica.
func (c *cluster) settle(t *testing.T) {
	t.Helper()
	harness.WaitBalanced(t, c.nodes)
	harness.WaitReplicated(t, servertest.Timeout, c.nodes...)
}

// disturb takes a node away for faultLength, and brings it back.
func (c *cluster) disturb(t *testing.T, kind string, n *harness.Node) {
	t.Helper()
	if kind != "pause" {
		c.unknown += unknownUnits(t, n)
	}
	c.events = append(c.events, event{kind, time.Now(), time.Now().Add(recovery)})
	n.Signal(t, map[string]syscall.Signal{"kill": syscall.SIGKILL, "pause": syscall.SIGSTOP, "stop": syscall.SIGTERM}[kind])
	<-time.After(faultLength) // the length of the fault, not a wait for a state
	if kind != "pause" {
		_ = n.Wait(t) // only a killed node ends with an error
	}
	returned := time.Now()
	if kind == "pause" {
		n.Signal(t, syscall.SIGCONT)
	} else {
		n.Start(t).ExpectReady(t)
	}
	c.settle(t)
	c.events = append(c.events, event{"return", returned, time.Now()})
}

// unknownUnits returns the units of a process's fallback that cluster/DESIGN.md does not promise to charge.
func unknownUnits(t *testing.T, n *harness.Node) int {
	t.Helper()
	_, metrics := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/metrics", "", "")
	return int(harness.NumberAfter(metrics, `rlserver_fallback_units_total{outcome="unknown"}`))
}

// checkBills compares the usage of the paying clients with their requests.
func (c *cluster) checkBills(t *testing.T, traffic map[string]*ledger) {
	t.Helper()
	for _, n := range append(c.nodes, c.gateway) {
		c.unknown += unknownUnits(t, n)
	}
	unexplained := 0
	for _, l := range traffic {
		billed := 0
		for i := range customers {
			billed += int(harness.NumberAfter(c.nodes[0].Do(t, "RL.USAGE "+l.client("paying", i)), "used :"))
		}
		decided, undecided, beforeCrash := l.count(c.events)
		t.Logf("%-14s %4d decided, %4d billed, %2d passed without a decision", l.site, decided, billed, undecided)
		if billed > decided+undecided {
			t.Errorf("%s: %d requests have passed, but %d are billed", l.site, decided+undecided, billed)
		}
		unexplained += max(decided-billed-beforeCrash, 0)
	}
	if unexplained > c.unknown {
		t.Errorf("%d decided requests are not billed, but the fallbacks have reported only %d as unknown", unexplained, c.unknown)
	}
}

// ledger holds the requests of one site's visitor.
type ledger struct {
	site          string
	paying, spent []outcome
}

type outcome struct {
	sent    time.Time
	status  int // 0 without a response
	decided bool
}

func (l *ledger) client(tier string, i int) string {
	return fmt.Sprint(l.site, "-", tier, "-", i%customers)
}

// visit sends requests until done is closed, in turn for a paying and for a spent client.
func (l *ledger) visit(s *site, done <-chan struct{}) {
	ask := func(client string) outcome {
		sent := time.Now()
		got, _ := s.try(request{line: "GET /", headers: keys(client)})
		return outcome{sent, got.status, s.limits(got).Get("RateLimit") != ""}
	}
	for i := 0; ; i++ {
		// The second client changes more slowly, so that a proxy's round robin takes each to all nodes.
		l.paying, l.spent = append(l.paying, ask(l.client("paying", i))), append(l.spent, ask(l.client("spent", i+i/customers)))
		select {
		case <-done:
			return
		case <-time.After(pace):
		}
	}
}

// checkLimits checks that each request gets the right decision, except during an event. While a node returns, a few
// may lack it, because a request waits up to a second for a slot that moves.
func (l *ledger) checkLimits(t *testing.T, events []event) {
	t.Helper()
	var longest time.Duration
	var duringReturns, wrongDuringReturns int
	for want, outcomes := range map[int][]outcome{http.StatusOK: l.paying, http.StatusTooManyRequests: l.spent} {
		for _, o := range outcomes {
			right := o.status == want && o.decided
			during := slices.IndexFunc(events, func(e event) bool { return o.sent.After(e.at.Add(-timeout)) && o.sent.Before(e.until) })
			switch {
			case during >= 0 && events[during].kind == "return":
				if duringReturns++; !right {
					wrongDuringReturns++
				}
			case right:
			case during >= 0:
				longest = max(longest, o.sent.Sub(events[during].at))
			default:
				t.Errorf("%s at %s: got %d (decided: %t), want %d", l.site, o.sent.Format(time.StampMilli), o.status, o.decided, want)
			}
		}
	}
	t.Logf("%-14s was right again after at most %v, and wrong %d times while a node returned",
		l.site, longest.Round(10*time.Millisecond), wrongDuringReturns)
	if wrongDuringReturns > duringReturns/20 {
		t.Errorf("%s: %d of %d requests lacked their decision while a node returned", l.site, wrongDuringReturns, duringReturns)
	}
	if len(l.spent) < 200 {
		t.Errorf("%s has answered only %d requests", l.site, len(l.spent))
	}
}

// count returns the paying clients' requests that have passed with a decision and without, and how many of the
// first came in the last moments before a crash.
func (l *ledger) count(events []event) (decided, undecided, beforeCrash int) {
	for _, o := range l.paying {
		switch {
		case o.status != http.StatusOK:
		case !o.decided:
			undecided++
		default:
			decided++
			if slices.ContainsFunc(events, func(e event) bool {
				return e.kind == "kill" && o.sent.Before(e.at) && e.at.Sub(o.sent) < lastMoments
			}) {
				beforeCrash++
			}
		}
	}
	return decided, undecided, beforeCrash
}
