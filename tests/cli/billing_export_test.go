package cli_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// expectOutput runs a subcommand on a node, and looks for texts in its output, wherever the lines are wrapped.
func expectOutput(t *testing.T, n *harness.Node, args string, exit int, texts ...string) {
	t.Helper()
	r := harness.Run(t, append(strings.Fields(args), "--url", "http://"+n.AdminAddr)...)
	output := strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
	for _, text := range texts {
		if r.Exit != exit || !strings.Contains(output, text) {
			t.Fatalf("%s: want exit %d and %q, got %+v", args, exit, text, r)
		}
	}
}

// replicate lets simulated time pass, in which a change reaches all nodes.
func replicate() { <-time.After(time.Second) }

func TestImportedInstantEndsTheWindowInAnyZone(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.BalancedNodes(t)[0]
		c := harness.Dial(t, n.Addr, nil)
		billed := time.Date(2000, time.January, 15, 23, 30, 0, 0, time.UTC)
		importing := func(client string, anchor any) string {
			text := fmt.Sprintf("ID,Email,Start\n%s,a@example.com,%v\n", client, anchor)
			return "clients import --column client=ID --column anchor=Start " + servertest.WriteFile(t, "export.csv", text)
		}
		expectOutput(t, n, importing("a", billed.Unix()), 0, "anchors are stored in UTC")
		for i, zone := range []string{"UTC", "America/New_York", "Asia/Kolkata"} {
			c.Do(t, fmt.Sprintf("RL.POLICY.SET month LIMIT 9 WINDOW 1mo ALGO fixed-window ZONE %s BUCKET month-%d", zone, i))
			expectOutput(t, n, importing(zone, billed.Unix()), 0, "1 added")
			replicate()
			c.Do(t, "RL.CHECK "+zone)
			_, reply, _ := strings.Cut(c.Do(t, "RL.USAGE "+zone), "reset_ms :")
			var ms time.Duration
			_, err := fmt.Sscan(reply, &ms)
			if end := time.Now().Add(ms * time.Millisecond).Round(time.Second); err != nil || !end.Equal(billed) {
				t.Errorf("%s: the window ends at %s, %v", zone, end, err)
			}
		}
		c.Do(t, "RL.POLICY.SET year TIER big LIMIT 9 WINDOW 1y ALGO fixed-window")
		again := importing("Asia/Kolkata", billed.Format(time.RFC3339))
		expectOutput(t, n, again, 1, "ZONE Asia/Kolkata and UTC; choose one with --policy-zone", "Nothing was changed")
		expectOutput(t, n, again+" --policy-zone asia/kolkata", 0, "1 unchanged")
		expectOutput(t, n, again+" --policy-zone Europe/Berlin", 1, "but the policies")
		expectOutput(t, n, importing("a", "2000-01-15")+" --policy-zone UTC", 1, "has no effect")
	})
}
