package cli_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const shopCustomers = 1000

// Simulated time starts on 2000-01-01, and a mistake lasts from 00:01 to 00:03. So the billing date of a
// client without an anchor would pass during it. Two plans share a bucket, and the third has its own.
const shopPolicies = `x-month: &month {window: 1mo, algo: fixed-window, anchor: "2000-01-01T00:02"}
policies:
  - {<<: *month, name: free, bucket: monthly, limit: 1000}
  - {<<: *month, name: pro, bucket: monthly, tier: pro, limit: 5000}
  - {<<: *month, name: team, bucket: team, tier: team, limit: 9000}
`

// billingDate is the anchor of a customer. For one in 29, it passes in the first minute of the mistake.
func billingDate(i int) string { return fmt.Sprintf("1999-12-%02dT00:01:55", 1+i%29) }

func customerFile(t *testing.T, customers int, anchor func(i int) string) string {
	t.Helper()
	var file strings.Builder
	file.WriteString("client,tier,anchor\n")
	for i := range customers {
		fmt.Fprintf(&file, "c%d,%s,%s\n", i, []string{"free", "pro", "team"}[i%3], anchor(i))
	}
	return servertest.WriteFile(t, "customers.csv", file.String())
}

// shop is a simulated cluster whose customers have monthly quotas.
type shop struct {
	t     *testing.T
	nodes []*harness.Node
}

func (s *shop) run(args ...string) string {
	s.t.Helper()
	r := harness.Run(s.t, append(args, "--url", "http://"+s.nodes[0].AdminAddr)...)
	if r.Exit != 0 {
		s.t.Fatalf("%q: %+v", args, r)
	}
	return r.Stdout
}

// at waits until a second of simulated time, so that all runs charge the same windows.
func (s *shop) at(second int) {
	s.t.Helper()
	wait := time.Until(time.Date(2000, time.January, 1, 0, 0, second, 0, time.UTC))
	if wait < 0 {
		s.t.Fatalf("second %d passed %s ago", second, -wait)
	}
	<-time.After(wait)
}

// traffic charges all customers through all nodes, except those whose number ends in the digit idle.
func (s *shop) traffic(second, idle int) {
	s.at(second)
	for first, n := range s.nodes {
		c := harness.Dial(s.t, n.Addr, nil)
		for i := first; i < shopCustomers; i += len(s.nodes) {
			if i%10 == idle {
				continue
			}
			if reply := c.Do(s.t, fmt.Sprintf("RL.CHECK c%d COST %d", i, 1+i%7)); !strings.HasPrefix(reply, "[:1 ") {
				s.t.Fatalf("c%d at second %d: %s", i, second, reply)
			}
		}
	}
}

// accounts returns the plan, usage and billing date of each customer, the length of each list of usage, and
// the previous windows.
func (s *shop) accounts() (all []string) {
	for _, bucket := range []string{"monthly", "team"} {
		all = append(all, fmt.Sprint(bucket, " lines: ", strings.Count(s.run("usage", bucket), "\n")))
		previous := s.run("usage", bucket, "--previous", "--format", "csv")
		all = append(all, strings.Join(slices.Sorted(strings.Lines(previous)), ""))
	}
	c := harness.Dial(s.t, s.nodes[1].Addr, nil)
	for i := range shopCustomers {
		reply := c.Do(s.t, fmt.Sprint("RL.USAGE c", i))
		usage, rest, _ := strings.Cut(reply, "reset_ms :")
		var resetMS int64
		if _, err := fmt.Sscan(rest, &resetMS); err != nil {
			s.t.Fatalf("c%d: %s", i, reply)
		}
		date := time.UnixMilli(time.Now().UnixMilli() + resetMS).Round(time.Second)
		all = append(all, fmt.Sprintf("c%d %s until %s", i, usage, date.UTC()))
	}
	return all
}

// runShop returns the accounts after a mistake, two minutes of traffic and the undo, and again after more
// traffic. Halfway through the mistake it calls meanwhile. Both functions may be nil.
func runShop(t *testing.T, mistake, meanwhile func(*shop)) (accounts []string) {
	t.Helper()
	servertest.Simulate(t, func(t *testing.T) {
		s := &shop{t, harness.BalancedNodes(t)}
		s.run("policies", "apply", servertest.WriteFile(t, "policies.yaml", shopPolicies))
		s.run("clients", "import", customerFile(t, shopCustomers, billingDate))
		s.traffic(50, 0)
		s.at(60)
		if mistake != nil {
			mistake(s)
		}
		s.traffic(61, 1)
		s.traffic(90, 1)
		if meanwhile != nil {
			meanwhile(s)
		}
		s.traffic(140, 1)
		s.traffic(170, 1)
		s.at(180)
		if mistake != nil {
			s.run("undo", "3")
		}
		s.at(181)
		accounts = s.accounts()
		s.traffic(190, 2)
		accounts = append(accounts, s.accounts()...)
	})
	return accounts
}

func emptyAnchors(s *shop) {
	s.run("clients", "import", customerFile(s.t, shopCustomers, func(int) string { return "" }))
}

// restartAndCrash makes slots move by handovers, and then by a takeover.
func restartAndCrash(s *shop) {
	s.nodes[1].Stop(s.t)
	s.nodes[1].Start(s.t).ExpectReady(s.t)
	harness.WaitBalanced(s.t, s.nodes)
	harness.WaitReplicated(s.t, servertest.Timeout, s.nodes...)
	s.nodes[2].Kill(s.t)
	s.at(125)
	s.nodes[2].Start(s.t).ExpectReady(s.t)
}

func TestUndoneBillingDatesChangeNoWindow(t *testing.T) {
	servertest.Long(t)
	want := runShop(t, nil, nil)
	for name, test := range map[string]struct{ mistake, meanwhile func(*shop) }{
		"empty anchors":                {emptyAnchors, nil},
		"empty anchors, with failures": {emptyAnchors, restartAndCrash},
	} {
		t.Run(name, func(t *testing.T) {
			if test.meanwhile == nil {
				servertest.BeforeRelease(t) // the case with failures, and TestRandomFaults, make the same mistake
			}
			var wrong []string
			for i, got := range runShop(t, test.mistake, test.meanwhile) {
				if got != want[i] {
					wrong = append(wrong, fmt.Sprintf("\n got %s\nwant %s", got, want[i]))
				}
			}
			if len(wrong) > 0 {
				t.Errorf("%d accounts differ, such as: %s", len(wrong), wrong[:min(len(wrong), 5)])
			}
		})
	}
}
