package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/tests/harness"
)

// expectOutput runs a subcommand, and checks that its output has the texts, apart from white space.
func expectOutput(t *testing.T, n *harness.Node, command string, exit int, texts ...string) {
	t.Helper()
	r := harness.Run(t, append(strings.Fields(command), "--url", "http://"+n.AdminAddr)...)
	got := strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
	for _, text := range texts {
		if r.Exit != exit || !strings.Contains(got, text) {
			t.Errorf("%s: want %q and the exit code %d, got %d:\n%s%s", command, text, exit, r.Exit, r.Stdout, r.Stderr)
		}
	}
}

func TestHiddenLimitIsShownEverywhere(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.BalancedNodes(t, withGateways(t)...)
		all := append(members, startGateway(t, "g1", members[0]))
		all[0].Do(t, "RL.POLICY.SET per-user LIMIT 100 WINDOW 1m")
		all[0].Do(t, "RL.POLICY.SET trial LIMIT 30 WINDOW 1m MODE shadow")
		all[0].Do(t, "RL.POLICY.SET dear PRICE 2 MODE off")
		all[0].Do(t, "RL.POLICY.SET per-ip PER address LIMIT 1000 WINDOW 1m PRIORITY 1")
		harness.WaitPolicy(t, all, "per-ip")
		flood := func(client string) {
			// The nodes date their counts at whole seconds. Begin at one, so that the counts get the next.
			<-time.After(background.UntilTick(time.Second))
			for _, n := range all {
				harness.Dial(t, n.Addr, nil).Repeat(t, 40, "RL.CHECK "+client+" ADDRESS 192.0.2.1")
			}
			<-time.After(3 * time.Second) // in simulated time; the gateway reports every second
		}
		flood("ada")
		const takeover = "ith the attribute address, per-ip would apply in place of per-user"
		for _, n := range all[2:] {
			expectOutput(t, n, "explain ada", 0, takeover)
			expectOutput(t, n, "policies list", 0, "per-ip default 160 0 2s ago 1,000 per 1m, token-bucket, per address",
				"per-user default 0 0 NEVER 100 per 1m, token-bucket, per client Hidden by per-ip,",
				"trial (shadow) default 160 130 2s ago", "dear (off) - - - not counted", "Each node has counted since its start")
			if got := n.Do(t, "RL.EXPLAIN ada"); !strings.Contains(got, takeover) {
				t.Errorf("RL.EXPLAIN: %s", got)
			}
			for path, want := range map[string]string{"/policies": ">never applied</strong>"} {
				status, page := servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", "")
				if status != http.StatusOK || !strings.Contains(page, want) {
					t.Errorf("%s lacks %s: %s", path, want, page)
				}
			}
		}

		all[0].Do(t, "RL.POLICY.SET per-ip PER address LIMIT 1000 WINDOW 1m SCOPE per-ip")
		all[0].Do(t, "RL.POLICY.SET unused LIMIT 1 WINDOW 1m TIER none")
		harness.WaitPolicy(t, all, "unused")
		flood("bob")
		<-time.After(time.Minute)
		expectOutput(t, all[1], "policies list", 0, "per-user default 160 60 1m 2s ago", "per-ip per-ip 320 0", "unused default 0 0 NEVER")
		expectOutput(t, all[1], "policies list --count 1", 0, "Policies that are not listed: 4.")

		all[2].Kill(t)
		expectOutput(t, all[1], "policies list", 0, "unused default 0 0 unknown", "Counts are missing from n3.")
	})
}

func TestUseIsDatedInASecondThatAlsoMarksTheRates(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1")
		n.ExpectReady(t)
		n.Do(t, "RL.POLICY.SET per-user LIMIT 100 WINDOW 1m")
		for decided := 1; decided <= 20; decided++ {
			<-time.After(background.UntilTick(activity.MarkInterval) + activity.MarkInterval - time.Second/2)
			n.Do(t, "RL.CHECK ada")
			<-time.After(3 * time.Second)
			expectOutput(t, n, "policies list", 0, fmt.Sprintf("per-user default %d 0 2s ago", decided))
		}
	})
}
