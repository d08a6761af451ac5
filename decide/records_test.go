package decide_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const (
	monthly = " WINDOW 1mo ALGO fixed-window"
	oneDay  = int64(24 * time.Hour)
)

// The clock of a memcluster starts on October 4, 2024.

func setRecord(t *testing.T, n *memcluster.Node, c policy.RecordChange) {
	t.Helper()
	n.Config().Policies.(policy.RecordStore).ChangeRecords([]policy.RecordChange{c}, func(_ policy.RecordResult, err error) {
		if err != nil {
			t.Fatal(err)
		}
	})
}

func setGrant(t *testing.T, n *memcluster.Node, client, name string, units int64) {
	t.Helper()
	g, err := n.Config().Policies.View().NewGrant(client, name, units, n.Config().Clock())
	if err != nil {
		t.Fatal(err)
	}
	n.Config().Policies.(policy.RecordStore).SetGrant(g, func(_ int64, err error) {
		if err != nil {
			t.Fatal(err)
		}
	})
}

// One customer's month, asked through the owner, another member and a gateway.
func TestPlanChangeAndGrant(t *testing.T) {
	for node := range 3 {
		c := memcluster.New(t, memcluster.Options{Members: 2, Gateways: 1})
		admin, client := c.Nodes[0], memcluster.KeyOn(0, "acme")
		admin.MustSend("RL.POLICY.SET anonymous LIMIT 2 WINDOW 1h PRIORITY -1",
			"RL.POLICY.SET free TIER free BUCKET month LIMIT 10"+monthly, "RL.POLICY.SET pro TIER pro BUCKET month LIMIT 100"+monthly)
		first, _ := policy.HashKey([]byte("k1"))
		second, _ := policy.HashKey([]byte("k2"))
		setRecord(t, admin, policy.RecordChange{Name: client, Tier: new("free"), Anchor: new("2023-05-06"), AddKeys: []policy.KeyHash{first, second}})

		c.Expect(node, "RL.CHECK 10.0.0.1 APIKEY k1 TIER pro COST 9", `[1 10 1 0 172800000 "free"`)
		c.Expect(node, "RL.CHECK 10.0.0.2 APIKEY k2", `[1 10 0 0 172800000 "free"`)
		c.Expect(node, "RL.CHECK "+client, `[0 10 0 172800000 172800000 "free"`)
		for i, want := range []string{"[1 2 1 ", "[1 2 0 ", "[0 2 0 "} {
			c.Expect(node, "RL.CHECK 10.0.0.1 APIKEY invented"+strings.Repeat("x", i), want)
		}

		setGrant(t, admin, client, "free", 5) // the cached denial must not hide it
		c.Expect(node, "RL.CHECK "+client, `[1 15 4 0 172800000 "free" 2 15 `)
		setRecord(t, admin, policy.RecordChange{Name: client, Tier: new("pro")})
		c.Expect(node, "RL.CHECK x APIKEY k1 COST 9", `[1 105 85 0 172800000 "pro" 3 105 `)
		c.Expect(node, "RL.REFUND x 4 POLICY free APIKEY k2", "[4 89]")
		c.Expect(node, "RL.TOP 1 ASKED POLICY pro", `[["pro" "`+client+`" 1]]`)
		setRecord(t, admin, policy.RecordChange{Name: client, Tier: new("free")})
		c.Expect(node, "RL.CHECK "+client, `[0 15 0 `)

		c.Advance(2 * oneDay)
		c.Expect(node, "RL.CHECK "+client, `[1 10 9 0 2678400000 "free" 2 10 `)
		c.Expect(1, "RL.RESET x POLICY * APIKEY k1", "0")
		c.Expect(1, "RL.RESET x POLICY free APIKEY k1", "1")
		c.Expect(node, "RL.CHECK "+client+" COST 0", `[1 10 10 `)
	}
}

// The owner's newer policy of the bucket's name must not replace a spec that is not simply that policy's.
func TestSendersSpecDecides(t *testing.T) {
	client := memcluster.KeyOn(1, "c")
	for want, prepare := range map[string]func(*memcluster.Node){
		`[1 20 19 0 2419200000 "p"`:   func(*memcluster.Node) {},
		`[1 50 49 0 2419200000 "vip"`: func(n *memcluster.Node) { n.MustSend("RL.POLICY.SET vip BUCKET p LIMIT 50 CLIENT " + client + monthly) },
		`[1 15 14 0 2419200000 "p"`:   func(n *memcluster.Node) { setGrant(t, n, client, "p", 5) },
		`[1 10 9 0 86400000 "p"`: func(n *memcluster.Node) {
			setRecord(t, n, policy.RecordChange{Name: client, Anchor: new("2024-01-05")})
		},
	} {
		pair := newUnsyncedPair(t)
		setOnBoth(t, pair, "RL.POLICY.SET p LIMIT 10"+monthly)
		for _, n := range pair.Nodes {
			prepare(n)
		}
		pair.Nodes[1].MustSend("RL.POLICY.SET p LIMIT 20" + monthly)
		pair.Expect(0, "RL.CHECK "+client, want)
	}
}

// A path that matches one policy exactly and another loosely charges their shared bucket once.
func TestLooseCheckWithSharedBucket(t *testing.T) {
	for _, limits := range [][2]int64{{2, 5}, {5, 2}} {
		synctest.Test(t, func(t *testing.T) {
			n := clusterWith(t,
				policy.Policy{Name: "all", Limit: limits[0], Window: oneDay, Algorithm: limit.FixedWindow},
				policy.Policy{Name: "login", Bucket: "all", Endpoint: "/login", Limit: limits[1], Window: oneDay, Algorithm: limit.FixedWindow})
			for owner := range 2 {
				if r := expectWait(t, n.Engine, looseRequest(keyOn(owner, "c"), "/LOGIN"), oneUnit, 0); r.Limit != 2 || r.Remaining != 1 {
					t.Errorf("limits %v, owner %d: %+v", limits, owner, r.Decision)
				}
			}
		})
	}
}
