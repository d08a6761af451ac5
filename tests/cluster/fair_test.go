package cluster_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	ceiling     = 1000 // units per second, and the burst
	fairCeiling = "backend LIMIT 1000 WINDOW 1s PER - SCOPE backend FAIR client"
	settling    = 2 * time.Second
	measured    = 4 * time.Second
)

// group is a number of clients that behave alike.
type group struct {
	name    string
	clients int
	rate    float64 // requests per second of all together, at random times
	cost    int     // above 1, the clients take turns at even intervals
	tier    string
}

type answer struct {
	group  *group
	node   int
	sent   time.Duration
	passed bool
	source string
}

// crowd sends requests to random nodes, and never waits for a reply.
type crowd struct {
	begun  time.Time
	random *rand.Rand
	groups []group
	next   []time.Duration // when each group sends its next request
	turn   int
	conns  []*harness.Client
	open   []chan answer // the requests that each node owes a reply
	nodes  []int         // those that get requests

	mu      sync.Mutex
	answers []answer
}

func newCrowd(t *testing.T, nodes []*harness.Node, groups []group) *crowd {
	t.Helper()
	c := &crowd{begun: time.Now(), random: rand.New(rand.NewPCG(1, 2)), groups: groups, next: make([]time.Duration, len(groups))}
	for i, n := range nodes {
		conn, open := harness.Dial(t, n.Addr, nil), make(chan answer, 1<<16)
		if err := conn.SetDeadline(time.Time{}); err != nil {
			t.Fatal(err)
		}
		c.conns, c.open, c.nodes = append(c.conns, conn), append(c.open, open), append(c.nodes, i)
		t.Cleanup(func() { close(open) })
		go c.read(t, conn, open)
	}
	return c
}

func (c *crowd) read(t *testing.T, conn *harness.Client, open <-chan answer) { //nolint:thelper // it runs by itself
	for a := range open {
		reply, err := conn.Reply()
		if err != nil {
			return // the node was killed, or the test is over
		}
		if !strings.HasPrefix(reply, "[:") {
			t.Errorf("the reply is %s", reply)
		}
		a.passed, a.source = strings.HasPrefix(reply, "[:1 "), reply[len(reply)-2:len(reply)-1]
		c.mu.Lock()
		c.answers = append(c.answers, a)
		c.mu.Unlock()
	}
}

// runUntil sends requests until end after the beginning.
func (c *crowd) runUntil(end time.Duration) {
	for now := time.Since(c.begun); now < end; now = time.Since(c.begun) {
		var due []*group
		for i := range c.groups {
			for g := &c.groups[i]; c.next[i] <= now; c.next[i] += c.interval(g) {
				due = append(due, g)
			}
		}
		c.random.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
		for _, g := range due {
			c.send(g, now)
		}
		<-time.After(time.Millisecond) // in simulated time
	}
}

func (c *crowd) interval(g *group) time.Duration {
	if g.cost > 1 {
		return time.Duration(float64(time.Second) / g.rate)
	}
	return time.Duration(c.random.ExpFloat64() * float64(time.Second) / g.rate)
}

func (c *crowd) send(g *group, now time.Duration) {
	client := c.random.IntN(g.clients)
	if g.cost > 1 {
		c.turn++
		client = c.turn % g.clients
	}
	command := fmt.Sprintf("RL.CHECK %s-%d COST %d", g.name, client, max(g.cost, 1))
	if g.tier != "" {
		command += " TIER " + g.tier
	}
	node := c.nodes[c.random.IntN(len(c.nodes))]
	c.open[node] <- answer{group: g, node: node, sent: now}
	_, _ = io.WriteString(c.conns[node], harness.Encode(command)) // read notices a failure
}

// tally is what the requests of a period got, by the names of their groups.
type tally struct {
	asked, denied, units map[string]float64

	cached, forwarded float64 // the denials of the nodes that do not own the ceiling
}

func (c *crowd) tally(from, to time.Duration) tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := tally{asked: map[string]float64{}, denied: map[string]float64{}, units: map[string]float64{}}
	cached, uncached := map[int]float64{}, map[int]float64{}
	for _, a := range c.answers {
		if a.sent < from || a.sent >= to {
			continue
		}
		sum.asked[a.group.name]++
		switch {
		case a.passed:
			sum.units[a.group.name] += float64(max(a.group.cost, 1))
			sum.units[""] += float64(max(a.group.cost, 1))
			continue
		case a.source == "1":
			cached[a.node]++
		default:
			uncached[a.node]++
		}
		sum.denied[a.group.name]++
	}
	for node, n := range cached {
		sum.cached += n
		sum.forwarded += uncached[node]
	}
	return sum
}

func (s tally) deniedPercent(group string) float64 { return 100 * s.denied[group] / s.asked[group] }

// takeover returns when an owner first allowed a request that was sent after killed.
func (c *crowd) takeover(killed time.Duration) (at time.Duration, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.answers, func(a answer) bool { return a.sent > killed && a.passed && a.source == "0" })
	if i < 0 {
		return 0, false
	}
	return c.answers[i].sent, true
}

func startWithPolicies(t *testing.T, policies ...string) []*harness.Node {
	t.Helper()
	nodes := harness.BalancedNodes(t)
	for _, words := range policies {
		harness.Dial(t, nodes[0].Addr, nil).Expect(t, "RL.POLICY.SET "+words, ":")
		harness.WaitPolicy(t, nodes, strings.Fields(words)[0])
	}
	harness.WaitReplicated(t, time.Minute, nodes...)
	return nodes
}

// ceilingOwner returns the index of the node that has the bucket of a policy with PER -.
func ceilingOwner(t *testing.T, nodes []*harness.Node, policy string) int {
	t.Helper()
	slot := harness.NumberAfter(nodes[0].Do(t, "CLUSTER KEYSLOT "+policy), ":")
	return slices.IndexFunc(nodes, func(n *harness.Node) bool {
		return slices.Contains((&harness.Cluster{Nodes: nodes}).SlotsOf(t, n), uint16(slot))
	})
}

// Each row asks for two and a half times the ceiling. It must hold before the ceiling's owner is killed, and again
// from three seconds after the takeover.
func TestFairCeiling(t *testing.T) {
	quiet := group{name: "quiet", clients: 50, rate: 100}
	large := group{name: "large", clients: 2, rate: 2, cost: ceiling / 20}
	noisy := func(clients int) group { return group{name: "noisy", clients: clients, rate: 2400} }
	quietDenied := func(s tally) float64 { return s.deniedPercent("quiet") }
	largeDenied := func(s tally) float64 { return s.deniedPercent("large") }
	for name, row := range map[string]struct {
		groups  []group
		percent func(tally) float64
		below   float64
		beside  []string // other policies
	}{
		"one noisy client":     {groups: []group{noisy(1), quiet}, percent: quietDenied, below: 1},
		"twenty noisy clients": {groups: []group{noisy(20), quiet}, percent: quietDenied, below: 1},
		"beside own limits": {
			groups: []group{noisy(20), quiet}, percent: quietDenied, below: 1, beside: []string{"own LIMIT 5000 WINDOW 1s"},
		},
		"large requests and one noisy client":     {groups: []group{noisy(1), large}, percent: largeDenied, below: 5},
		"large requests and twenty noisy clients": {groups: []group{noisy(20), large}, percent: largeDenied, below: 5},
		"two greedy clients": {
			groups: []group{{name: "slow", clients: 1, rate: 833}, {name: "fast", clients: 1, rate: 1667}}, below: 15,
			percent: func(s tally) float64 {
				return 100*max(s.units["slow"], s.units["fast"])/min(s.units["slow"], s.units["fast"]) - 100
			},
		},
		"one client alone": {
			groups: []group{{name: "noisy", clients: 1, rate: 2500}}, below: 2,
			percent: func(s tally) float64 { return 100 - 100*s.units[""]/(ceiling*measured.Seconds()) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "one noisy client" {
				servertest.Long(t)
			}
			servertest.Simulate(t, func(t *testing.T) {
				nodes := startWithPolicies(t, append(row.beside, fairCeiling)...)
				owner, c := ceilingOwner(t, nodes, "backend"), newCrowd(t, nodes, row.groups)
				expectRow := func(when string, from time.Duration) {
					c.runUntil(from + measured + 10*time.Millisecond)
					s := c.tally(from, from+measured)
					t.Logf("%s: %.2f %%; %.0f units passed; %.0f denials from caches, and %.0f forwarded",
						when, row.percent(s), s.units[""], s.cached, s.forwarded)
					if holds := row.percent(s) < row.below && s.cached > s.forwarded; !holds {
						t.Errorf("%s: want below %.0f %%, and most denials from caches", when, row.below)
					}
				}
				expectRow("at first", settling)
				killed := time.Since(c.begun)
				if passed := c.tally(0, killed).units[""]; passed > ceiling*(1+killed.Seconds()) {
					t.Errorf("%.0f units passed in %s", passed, killed)
				}

				c.nodes = slices.Delete(c.nodes, owner, owner+1)
				nodes[owner].Kill(t)
				takeover, found := c.takeover(killed)
				for ; !found && time.Since(c.begun) < time.Minute; takeover, found = c.takeover(killed) {
					c.runUntil(time.Since(c.begun) + 100*time.Millisecond)
				}
				if !found {
					t.Fatal("no node has taken over")
				}
				expectRow("after the takeover at "+(takeover-killed).String(), takeover+3*time.Second)
			})
		})
	}
}

func TestCeilingWithoutFairDeniesQuietClients(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := startWithPolicies(t, "backend LIMIT 1000 WINDOW 1s PER -")
		c := newCrowd(t, nodes, []group{{name: "noisy", clients: 1, rate: 2400}, {name: "quiet", clients: 50, rate: 100}})
		c.runUntil(2 * settling)
		if denied := c.tally(settling, 2*settling).deniedPercent("quiet"); denied < 40 {
			t.Errorf("only %.0f %% are denied, so this traffic proves nothing about FAIR", denied)
		}
	})
}

// Fairness alone is no match for many names, but a lower tier is.
func TestPayingClientsComeFirst(t *testing.T) {
	const shared = " LIMIT 1000 WINDOW 1s PER - BUCKET backend"
	for _, fair := range []string{"", " FAIR client"} {
		t.Run(strconv.Quote(fair), func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				nodes := startWithPolicies(t, "strangers BURST 500"+shared+fair, "paying TIER pro"+shared+fair)
				c := newCrowd(t, nodes, []group{
					{name: "bot", clients: 2000, rate: 1700},
					{name: "big", clients: 1, rate: 700, tier: "pro"},
					{name: "small", clients: 50, rate: 100, tier: "pro"},
				})
				c.runUntil(measured + 10*time.Millisecond)
				s := c.tally(0, measured)
				if s.denied["big"]+s.denied["small"] > 0 || s.deniedPercent("bot") < 50 {
					t.Errorf("denied: %v", s.denied)
				}
				if rate := ceiling * measured.Seconds(); s.units[""] < rate || s.units[""] > rate+ceiling {
					t.Errorf("%.0f units passed in %s", s.units[""], measured)
				}
			})
		})
	}
}

func TestWhoTakesTheCeilingIsShown(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.BalancedNodes(t, withGateways(t)...)
		all := append(members, startGateway(t, "g1", members[0]))
		all[0].Do(t, "RL.POLICY.SET backend LIMIT 100 WINDOW 1d PER - FAIR client")
		all[0].Do(t, "RL.POLICY.SET teams LIMIT 10 WINDOW 1d PER org FAIR user SCOPE teams")
		harness.WaitPolicy(t, all, "teams")
		for _, n := range all {
			harness.Dial(t, n.Addr, nil).Repeat(t, 50, "RL.CHECK noisy")
			harness.Dial(t, n.Addr, nil).Expect(t, "RL.CHECK quiet", "[:1 ")
		}
		harness.Dial(t, all[3].Addr, nil).Repeat(t, 9, "RL.CHECK app ATTR org acme ATTR user ada")
		all[3].Do(t, "RL.CHECK app ATTR org other ATTR user bob")
		<-time.After(3 * time.Second) // in simulated time; the gateway reports every second

		const note = "most requests for the bucket of backend came from noisy (200, of which it denied 139), app (10, of which it denied 0), quiet (4,"
		n := all[1]
		expectOutput(t, n, "top", 0, "139 backend noisy", "2 teams --policy teams --bucket 'org=acme user=ada'")
		expectOutput(t, n, "top --by asked --policy backend", 0, "200 backend noisy", "4 backend quiet")
		expectOutput(t, n, "explain quiet", 0, "is allowed by the policy backend", "fair by client", note)
		expectOutput(t, n, "explain noisy --policy backend", 0, "Denied.", "kept for those who took less", note)
		team := harness.Run(t, "explain", "--policy", "teams", "--bucket", "org=acme user=ada", "--url", "http://"+n.AdminAddr)
		if text := strings.Join(strings.Fields(team.Stdout), " "); !strings.Contains(text, "came from org=acme user=ada (9, of which it denied 2).") {
			t.Errorf("explain of a row of top: %+v", team)
		}
		for path, want := range map[string]string{"/": "client=noisy", "/?client=quiet": note} {
			if status, page := servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", ""); status != http.StatusOK || !strings.Contains(page, want) {
				t.Errorf("%s lacks %s: %s", path, want, page)
			}
		}
	})
}
