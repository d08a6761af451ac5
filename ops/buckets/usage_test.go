package buckets_test

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// usageCluster returns two members and a gateway, after the given commands.
func usageCluster(t *testing.T, lines ...string) *memcluster.Cluster {
	t.Helper()
	c := memcluster.New(t, memcluster.Options{Members: 2, Gateways: 1, OnError: policy.OnErrorOpen})
	c.Nodes[0].MustSend(lines...)
	return c
}

var periodFields = regexp.MustCompile(` "start_ms" \d+ "end_ms" \d+ "over" \d+ "overage" -?\d+`)

// expectUsage checks the reply to RL.USAGE on every node. A row is the values of a map, with spaces between,
// but without those that only a fixed window has.
func expectUsage(t *testing.T, c *memcluster.Cluster, request string, rows ...string) {
	t.Helper()
	var maps []string
	for _, row := range rows {
		v := strings.Fields(row)
		maps = append(maps, fmt.Sprintf(`["policy" %q "limit" %s "used" %s "remaining" %s "reset_ms" %s "granted" %s]`,
			v[0], v[1], v[2], v[3], v[4], v[5]))
	}
	for i, n := range c.Nodes {
		got := periodFields.ReplaceAllString(n.Send("RL.USAGE "+request), "")
		if want := "[" + strings.Join(maps, " ") + "]\n"; got != want {
			t.Errorf("node %d, RL.USAGE %s:\n got %swant %s", i, request, got, want)
		}
	}
}

func TestUsageAfterADowngrade(t *testing.T) {
	for _, algorithm := range limit.AllAlgorithms() {
		t.Run(algorithm.String(), func(t *testing.T) {
			options := " BUCKET quota WINDOW 1d ALGO " + algorithm.String()
			charge := "RL.CHECK alice TIER pro COST 500"
			if algorithm == limit.Concurrency {
				charge += " ID a"
			}
			c := usageCluster(t,
				"RL.POLICY.SET free TIER free LIMIT 10"+options, "RL.POLICY.SET pro TIER pro LIMIT 1000"+options, charge)
			reset := cmp.Or(map[limit.Algorithm]string{
				limit.TokenBucket: "43200000", limit.LeakyBucket: "43200000", limit.SlidingWindow: "172800000",
			}[algorithm], "86400000")
			expectUsage(t, c, "alice TIER pro", "pro 1000 500 500 "+reset+" 0")
			expectUsage(t, c, "alice TIER free", "free 10 500 0 "+reset+" 0")
			if algorithm != limit.FixedWindow {
				reset = "0"
			}
			expectUsage(t, c, "bob TIER free", "free 10 0 10 "+reset+" 0")
		})
	}
}

func TestUsageListsWhatApplies(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET all LIMIT 10 WINDOW 10s BURST 20",
		"RL.POLICY.SET tokens SCOPE tokens TIER llm COST tokens LIMIT 100 WINDOW 100s",
		"RL.POLICY.SET trial SCOPE trial MODE shadow LIMIT 1 WINDOW 1h",
		"RL.POLICY.SET ban SCOPE blocks CLIENT eve LIMIT 0 EXPIRES 1h",
		"RL.POLICY.SET probes EXEMPT ENDPOINT /health",
		"RL.CHECK alice TIER llm ATTR tokens 30 COST 2")
	expectUsage(t, c, "alice TIER llm", "all 20 2 18 2000 0", "tokens 100 30 70 30000 0")
	expectUsage(t, c, "alice TIER llm COST 500 ATMOST ID a", "all 20 2 18 2000 0", "tokens 100 30 70 30000 0")
	expectUsage(t, c, "alice ENDPOINT /health")
	expectUsage(t, c, "eve ID a END", "all 20 0 20 0 0", "ban 0 0 0 3600000 0")
	expectUsage(t, c, "eve ENDPOINT /health", "ban 0 0 0 3600000 0")
	c.Advance(second / 2)
	expectUsage(t, c, "alice", "all 20 2 18 1500 0")
	for i, n := range c.Nodes[1:] {
		if n.Stats() != (decide.Stats{}) || n.PolicyTotals() != (decide.PolicyCount{}) {
			t.Errorf("node %d counted %+v and %+v", i+1, n.Stats(), n.PolicyTotals())
		}
	}
}

func TestUsageOfOneBucketWithTwoPolicies(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET all BUCKET b LIMIT 100 WINDOW 1d ALGO fixed-window",
		"RL.POLICY.SET login BUCKET b ENDPOINT /login LIMIT 5 WINDOW 1d ALGO fixed-window",
		"RL.CHECK alice URI /LOGIN")
	expectUsage(t, c, "alice URI /LOGIN", "login 5 1 4 86400000 0")
}

func TestUsageOfARecord(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET pro TIER pro LIMIT 100"+monthly,
		"RL.CLIENT.SET acme TIER pro APIKEY secret ANCHOR 2024-01-05",
		"RL.GRANT acme 50 POLICY pro",
		"RL.CHECK acme COST 120")
	expectUsage(t, c, "192.0.2.7 APIKEY secret TIER free", "pro 150 120 30 86400000 50")
	expectUsage(t, c, "192.0.2.7 APIKEY invented")
	c.Advance(oneDay)
	expectUsage(t, c, "acme", "pro 100 0 100 2678400000 0") // until the next billing date
}

func TestUsageDuringAPenaltyAndAfterALoss(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET p LIMIT 10 WINDOW 10s PENALTY 1m ONLOSS empty",
		"RL.CHECK alice COST 4",
		"RL.CHECK alice COST 7")
	expectUsage(t, c, "alice", "p 10 4 0 60000 0")

	unseen := memcluster.KeyOn(1, "unseen")
	c.Nodes[1].Store.Lose(state.Slot([]byte(unseen)), c.Now())
	c.Advance(3 * second)
	expectUsage(t, c, unseen, "p 10 7 3 7000 0")
}

func TestUsageNeverGuesses(t *testing.T) {
	c := usageCluster(t, "RL.POLICY.SET p LIMIT 10 WINDOW 1h")
	c.Down[1] = memcluster.ErrTimedOut
	losing := memcluster.NewPair(t, policy.OnErrorOpen, func(_ int, cfg *memcluster.Config) {
		cfg.Ownership = losingOwner{cfg.Ownership}
	})
	losing.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1h")
	for client, c := range map[string]*memcluster.Cluster{memcluster.KeyOn(1, "k"): c, memcluster.KeyOn(0, "k"): losing} {
		c.Expect(0, "RL.USAGE "+client, "(error) TRYAGAIN")
		if all, err := c.Nodes[0].Usage(t.Context(), &policy.Request{Client: []byte(client)}, decide.UsageOptions{}); !errors.Is(err, decide.ErrNotExecuted) {
			t.Errorf("%s: got %v, %v", client, all, err)
		}
	}
}
