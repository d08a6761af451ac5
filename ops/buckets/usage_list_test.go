package buckets_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// listUsage reads all pages, and returns the sorted rows as "bucket: policy used/limit+granted".
func listUsage(t *testing.T, n *memcluster.Node, name string) (rows []string, err error) {
	t.Helper()
	for page := (activity.UsagePage{}); ; {
		if page, err = n.ListUsage(t.Context(), name, page.Next, false); err != nil {
			return nil, err
		}
		if len(page.Usage) > 3500 {
			t.Errorf("a page has %d rows", len(page.Usage))
		}
		for _, u := range page.Usage {
			rows = append(rows, fmt.Sprintf("%s: %s %d/%d+%d", u.Bucket, u.Policy, u.Used, u.Limit-u.Granted, u.Granted))
		}
		if page.Next == "" {
			slices.Sort(rows)
			return rows, nil
		}
	}
}

func expectList(t *testing.T, n *memcluster.Node, name string, want ...string) {
	t.Helper()
	if got, err := listUsage(t, n, name); err != nil || !slices.Equal(got, want) {
		t.Errorf("%s: got %.200q, %v\nwant %.200q", name, got[:min(len(got), 20)], err, want[:min(len(want), 20)])
	}
}

func TestListUsageSelectsTheLimit(t *testing.T) {
	const (
		record, charge = "RL.CLIENT.SET a ", "RL.CHECK a COST 50 "
		free, pro      = charge + "TIER free", charge + "TIER pro"
	)
	grant := func(units int) string { return fmt.Sprintf("RL.GRANT a %d POLICY pro", units) }
	set := func(options string) string { return "RL.POLICY.SET " + options + " BUCKET monthly" + monthly }
	for name, test := range map[string]struct {
		lines []string
		want  string
	}{
		"last charge":         {[]string{free, pro}, "pro 100/1000+0"},
		"upgrade":             {[]string{free, record + "TIER pro"}, "pro 50/1000+0"},
		"downgrade":           {[]string{"RL.CHECK a TIER pro COST 500", record + "TIER free"}, "free 500/100+0"},
		"record without tier": {[]string{record + "APIKEY k", pro}, "pro 50/1000+0"},
		"tier without policy": {[]string{pro, record + "TIER gold"}, "pro 50/1000+0"},
		"override":            {[]string{record + "TIER pro", charge, set("own CLIENT a LIMIT 77")}, "own 50/77+0"},
		"other's override":    {[]string{set("b CLIENT b LIMIT 100"), free}, "free 50/100+0"},
		"grant":               {[]string{grant(900), free}, "free 50/100+900"},
		"later grant":         {[]string{pro, grant(5)}, "pro 50/1000+5"},
		"changed grant":       {[]string{grant(5), pro, grant(7)}, "pro 50/1000+7"},
		"removed grant":       {[]string{grant(5), free, grant(0)}, "free 50/100+0"},
		"grant and upgrade":   {[]string{grant(5), free, record + "TIER pro"}, "pro 50/1000+5"},
		"raised limit":        {[]string{free, set("free TIER free LIMIT 200")}, "free 50/200+0"},
		"raised with record": {
			[]string{record + "TIER free", charge, set("free TIER free LIMIT 200")}, "free 50/200+0",
		},
		"endpoint": {[]string{
			set(`search TIER gold ENDPOINT "GET /search/*" LIMIT 300`),
			free, record + "TIER gold",
		}, "search 50/300+0"},
	} {
		t.Run(name, func(t *testing.T) {
			n := standalone(t, nil).Nodes[0]
			n.MustSend(set("free TIER free LIMIT 100"), set("pro TIER pro LIMIT 1000"))
			n.MustSend(test.lines...)
			expectList(t, n, "monthly", "a: "+test.want)
			expectList(t, n, "free", "a: "+test.want)
		})
	}
}

func TestListUsageLeavesOutWhatHasEnded(t *testing.T) {
	c := standalone(t, nil)
	n := c.Nodes[0]
	n.MustSend("RL.POLICY.SET p LIMIT 10 PENALTY 30d"+monthly, "RL.POLICY.SET pp SCOPE other LIMIT 99"+monthly,
		"RL.CLIENT.SET anchored ANCHOR 2024-01-05", "RL.CHECK anchored COST 2",
		"RL.CHECK penalized COST 9", "RL.CHECK penalized COST 9",
		"RL.CHECK refunded", "RL.REFUND refunded 1 POLICY p", "RL.ALLOW key 1 1h")
	expectList(t, n, "p", "anchored: p 2/10+0", "penalized: p 9/10+0")
	c.Advance(oneDay)
	expectList(t, n, "p", "penalized: p 9/10+0")
	c.Advance(28 * oneDay)
	expectList(t, n, "p")
}

func TestListUsageOfOtherPolicies(t *testing.T) {
	n := standalone(t, nil).Nodes[0]
	n.MustSend("RL.POLICY.SET nets SCOPE a PER address PREFIX4 24 LIMIT 5 WINDOW 1h",
		"RL.POLICY.SET all SCOPE b PER - LIMIT 6 WINDOW 1h",
		"RL.POLICY.SET both SCOPE c PER client,tier LIMIT 7 WINDOW 1h",
		"RL.POLICY.SET trial SCOPE d MODE shadow LIMIT 8 WINDOW 1h",
		"RL.POLICY.SET ban CLIENT eve LIMIT 0",
		"RL.CHECK a TIER t ADDRESS 192.0.2.7")
	expectList(t, n, "nets", "address=192.0.2.0/24: nets 1/5+0")
	expectList(t, n, "all", "(all): all 1/6+0")
	expectList(t, n, "both", "client=a tier=t: both 1/7+0")
	expectList(t, n, "trial", "a: trial 1/8+0")
	for name, want := range map[string]string{"ban": "is a block", "none": `no policy or shared bucket is named "none"`} {
		if _, err := listUsage(t, n, name); !errors.Is(err, activity.ErrNoBuckets) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

// chargeMany charges 3,000 clients with the prefix, and returns their rows.
func chargeMany(n *memcluster.Node, prefix string) (rows []string) {
	for i := range 3000 {
		n.MustSend(fmt.Sprint("RL.CHECK ", prefix, i))
		rows = append(rows, fmt.Sprint(prefix, i, ": p 1/10+0"))
	}
	return rows
}

func TestListUsageOfACluster(t *testing.T) {
	c := usageCluster(t, "RL.POLICY.SET p LIMIT 10 WINDOW 1h")
	want := slices.Concat(chargeMany(c.Nodes[0], "spread"), chargeMany(c.Nodes[0], "{slot}"))
	slices.Sort(want)
	for _, n := range c.Nodes {
		expectList(t, n, "p", want...)
	}
}

// A position in a large slot means nothing to its next owner.
func TestListUsageFailsIfALargeSlotMoves(t *testing.T) {
	before, after := standalone(t, nil).Nodes[0], standalone(t, nil).Nodes[0]
	for _, n := range []*memcluster.Node{before, after} {
		n.MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1h")
		chargeMany(n, "{slot}")
	}
	page, err := before.ListUsage(t.Context(), "p", "", false)
	if err != nil || page.Next == "" {
		t.Fatalf("got the cursor %q, %v", page.Next, err)
	}
	if _, err := after.ListUsage(t.Context(), "p", page.Next, false); err == nil || !strings.Contains(err.Error(), "while it was being listed") {
		t.Errorf("got %v", err)
	}
}

func TestListUsageOmitsNoNode(t *testing.T) {
	for want, damage := range map[string]func(*memcluster.Cluster){
		"slot 1 of node node-1: the key's owner is unavailable: no answer": func(c *memcluster.Cluster) { c.Down[1] = memcluster.ErrTimedOut },
		"slot 0 of node node-0: this node lost":                            func(c *memcluster.Cluster) { c.Nodes[0].Ownership.NoLease = true },
		"slot 1 of node node-1: the key's owner is unavailable":            func(c *memcluster.Cluster) { c.Nodes[1].Ownership.NoLease = true },
		"this node does not know the forwarded operation 99": func(c *memcluster.Cluster) {
			c.BeforeExecute = func(request []byte) []byte { return append([]byte{99}, request[1:]...) }
		},
	} {
		c := usageCluster(t, "RL.POLICY.SET p LIMIT 10 WINDOW 1h")
		damage(c)
		if _, err := listUsage(t, c.Nodes[0], "p"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	loading := memcluster.NewPair(t, policy.OnErrorOpen, func(node int, cfg *memcluster.Config) {
		if node == 1 {
			cfg.Loading = func() error { return errors.New("still loading") }
		}
	})
	loading.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1h")
	for _, n := range loading.Nodes {
		if _, err := listUsage(t, n, "p"); err == nil || !strings.Contains(err.Error(), "still loading") {
			t.Errorf("got %v", err)
		}
	}
}

// Nodes of different releases exchange these bytes.
func TestScanBytes(t *testing.T) {
	c := usageCluster(t, "RL.POLICY.SET p LIMIT 5 WINDOW 1h", "RL.CHECK k-0")
	var found []string
	c.Link = func(m *memcluster.Message) {
		reply, err := m.Execute(c.Now())
		if m.Request[0] == 7 && strings.Contains(string(reply), "k-0") {
			found = append(found, hex.EncodeToString(m.Request), hex.EncodeToString(reply))
		}
		m.Answer(reply, err)
	}
	expectList(t, c.Nodes[0], "p", "k-0: p 1/5+0")
	want := []string{"07f35a00000a01700106636c69656e74", "f45a0000f35a0e01700106636c69656e74036b2d3000000580c0e285e36805"}
	if !slices.Equal(found, want) {
		t.Errorf("got %s, want %s", found, want)
	}
}

// FuzzScan passes any bytes as a cursor, as a request to an owner, and as its reply.
func FuzzScan(f *testing.F) {
	for _, seed := range []string{"f35a0000", "f35a00000a01700106636c69656e74", "f45a0000f35a0e01700106636c69656e74036b2d3000000580c0e285e36805"} {
		b, _ := hex.DecodeString(seed)
		f.Add(b)
	}
	c := memcluster.NewPair(f, policy.OnErrorError)
	c.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 5 WINDOW 1h", "RL.CHECK k-0")
	f.Fuzz(func(t *testing.T, b []byte) {
		c.Link = nil
		for _, cursor := range []string{string(b), hex.EncodeToString(b)} {
			_, err := c.Nodes[0].ListUsage(t.Context(), "p", cursor, false)
			if err != nil && !errors.Is(err, activity.ErrCursor) && !strings.Contains(err.Error(), "while it was being listed") {
				t.Errorf("cursor %q: %v", cursor, err)
			}
		}
		call := c.Nodes[1].BeginForwarded(true, 1, c.Now())
		for _, op := range []byte{7, 9, 10, 11, 12, 13, 14} {
			if reply, err := call.Answer(nil, append([]byte{op}, b...)); (err == nil) == (len(reply) == 0) {
				t.Errorf("request %x: %x, %v", b, reply, err)
			}
		}
		c.Link = func(m *memcluster.Message) {
			if m.Request[0] == 7 {
				m.Answer(b, nil)
			} else {
				m.Deliver()
			}
		}
		page, _ := c.Nodes[0].ListUsage(t.Context(), "p", "", false)
		if slices.ContainsFunc(page.Usage, func(u activity.Usage) bool { return u.Bucket != "k-0" }) {
			t.Errorf("reply %x: %+v", b, page)
		}
	})
}

func TestListPreviousNeedsALongFixedWindow(t *testing.T) {
	for _, window := range []string{"30d", "23h ALGO fixed-window"} {
		c := usageCluster(t, "RL.POLICY.SET p LIMIT 5 WINDOW "+window)
		if _, err := c.Nodes[0].ListUsage(t.Context(), "p", "", true); !errors.Is(err, activity.ErrNoBuckets) {
			t.Errorf("WINDOW %s: got %v", window, err)
		}
	}
}

func TestListTellsPlansApartByTheirOverage(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET capped TIER capped BUCKET b LIMIT 10"+daily,
		"RL.POLICY.SET metered TIER metered BUCKET b LIMIT 10 OVERAGE 5"+daily,
		"RL.CHECK capped TIER capped",
		"RL.CHECK metered TIER metered")
	listed := 0
	for from := ""; listed == 0 || from != ""; {
		page, err := c.Nodes[0].ListUsage(t.Context(), "b", from, false)
		if err != nil || page.Next == "" && listed+len(page.Usage) != 2 {
			t.Fatalf("got %+v, %v", page, err)
		}
		for _, u := range page.Usage {
			if listed++; u.Policy != u.Client {
				t.Errorf("got %+v", u)
			}
		}
		from = page.Next
	}
}

const (
	pro  = "RL.POLICY.SET pro TIER pro BUCKET b OVERAGE 500" + monthly
	team = "RL.POLICY.SET team TIER team BUCKET b OVERAGE 500" + monthly
)

// The clients have no records, so only their charges tell which of two equal plans they have.
func TestListNamesThePolicyOfTheCharge(t *testing.T) {
	c := memcluster.NewPair(t, policy.OnErrorLocal)
	sender := c.Nodes[0]
	local, remote, unpaid := memcluster.KeyOn(0, "a"), memcluster.KeyOn(1, "b"), memcluster.KeyOn(1, "c")
	switched := memcluster.KeyOn(1, "d")
	sender.MustSend(pro+" LIMIT 1000", team+" LIMIT 1000",
		"RL.CHECK "+local+" TIER pro COST 1200", "RL.CHECK "+remote+" TIER pro COST 1200",
		"RL.CHECK "+switched+" TIER pro COST 600", "RL.CHECK "+switched+" TIER team COST 600")
	c.Down[1] = decide.ErrNotExecuted
	sender.MustSend("RL.CHECK " + unpaid + " TIER pro COST 7")
	c.Down[1] = nil
	sender.ChargeFallbacks(t.Context())

	sender.MustSend(pro + " LIMIT 5000")
	for _, n := range c.Nodes {
		expectList(t, n, "b",
			local+": pro 1200/5000+0", remote+": pro 1200/5000+0", unpaid+": pro 7/5000+0", switched+": team 1200/1000+0")
	}
}

// The charge of a rate names no policy.
func TestListGuessesNoPolicy(t *testing.T) {
	client := memcluster.KeyOn(1, "client")
	n := memcluster.NewPair(t, policy.OnErrorError).Nodes[0]
	set := func(tier string, limit int) string {
		return fmt.Sprintf("RL.POLICY.SET %[1]s TIER %[1]s BUCKET b LIMIT %d WINDOW 1h", tier, limit)
	}
	n.MustSend(set("free", 100), set("pro", 1000), set("team", 1000), "RL.CHECK "+client+" TIER free COST 50")
	expectList(t, n, "b", client+": free 50/100+0")
	n.MustSend("RL.CHECK " + client + " TIER team COST 50")
	expectList(t, n, "b", client+":  100/1000+0")
}
