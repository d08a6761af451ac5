package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// Each node and a gateway list every bucket once, also while slots move. Without a node, the list fails.
func TestUsageOfTheWholeCluster(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t, withGateways(t)...)
		gateway := startGateway(t, "g1", all[0])
		all[0].Do(t, "RL.POLICY.SET p LIMIT 10 WINDOW 366d")
		harness.WaitPolicy(t, append(all, gateway), "p")
		var want []string
		c := harness.Dial(t, all[0].Addr, nil)
		for i := range 5000 {
			c.Expect(t, fmt.Sprint("RL.CHECK c", i), "[:1 :10 :9")
			want = append(want, fmt.Sprintf("c%d,p,10,1,9", i))
		}
		slices.Sort(want)
		list := func(n *harness.Node) servertest.Result {
			r := harness.Run(t, "usage", "p", "--format", "csv", "--timeout", "1m", "--url", "http://"+n.AdminAddr)
			var got []string
			for _, line := range strings.Fields(r.Stdout) {
				got = append(got, strings.Join(strings.Split(line, ",")[:5], ","))
			}
			if r.Exit == 0 && !slices.Equal(slices.Sorted(slices.Values(got[1:])), want) {
				t.Errorf("%s lists %d rows, want %d others", n.Name, len(got)-1, len(want))
			}
			return r
		}
		for _, n := range append(all, gateway) {
			if r := list(n); r.Exit != 0 {
				t.Errorf("%s: %s", n.Name, r.Stderr)
			}
		}

		moved := make(chan struct{})
		go func() {
			defer close(moved)
			for _, to := range all {
				if _, err := all[0].Try("RL.SLOT.MOVE 4000 6999 " + to.Name); err != nil {
					t.Error(err)
				}
			}
		}()
		for moving := true; moving; {
			select {
			case <-moved:
				moving = false
			case <-time.After(10 * time.Millisecond):
				t.Log("while slots move:", list(gateway).Stderr) // a failure is allowed, but no wrong list
			}
		}

		for _, n := range all[1:] { // without a majority, no node takes over
			n.Kill(t)
		}
		if r := list(gateway); r.Exit != 1 || !strings.Contains(r.Stderr, "cannot list slot") {
			t.Errorf("without two nodes: exit %d, %s", r.Exit, r.Stderr)
		}
	})
}
