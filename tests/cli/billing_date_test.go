package cli_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// Simulated time starts on 2000-01-01. The window of acme ends at 00:03, and its new date would end it at 00:01.
func TestNewBillingDateWaitsForTheEndOfTheWindow(t *testing.T) {
	const newDate = "1999-12-01T00:01"
	minute := func(n int) time.Time { return time.Date(2000, time.January, 1, 0, n, 0, 0, time.UTC) }
	expect := func(t *testing.T, n *harness.Node, used, previous int64, end time.Time) {
		t.Helper()
		reply := n.Do(t, "RL.USAGE acme PREVIOUS")
		current, ended, _ := strings.Cut(reply, " previous ")
		got := [3]int64{harness.NumberAfter(current, " used :"), max(harness.NumberAfter(ended, " used :"), 0), harness.NumberAfter(current, "end_ms :")}
		if got != [3]int64{used, previous, end.UnixMilli()} {
			t.Errorf("got %s, want %d used units until %s, and %d before", reply, used, end, previous)
		}
	}
	set := func(t *testing.T, n *harness.Node) *harness.Node {
		n.Do(t, "RL.CLIENT.SET acme ANCHOR "+newDate)
		return n
	}
	for name, change := range map[string]func(t *testing.T, n *harness.Node) *harness.Node{
		"a command": set,
		"a subcommand": func(t *testing.T, n *harness.Node) *harness.Node {
			expectRun(t, n, "clients set acme --anchor "+newDate, 0, "waits for the end of the current window, at 2000-01-01T00:03:00Z")
			return n
		},
		"an import": func(t *testing.T, n *harness.Node) *harness.Node {
			expectRun(t, n, "clients import "+servertest.WriteFile(t, "dates.csv", "client,anchor\nacme,"+newDate+"\n"), 0)
			return n
		},
		"a restart": func(t *testing.T, n *harness.Node) *harness.Node {
			set(t, n).Stop(t)
			n.Start(t).ExpectReady(t)
			return n
		},
		"a restore": func(t *testing.T, n *harness.Node) *harness.Node {
			file, other := filepath.Join(t.TempDir(), "backup"), standalone(t)
			expectRun(t, set(t, n), "backup "+file, 0)
			for range 2 {
				expectRun(t, other, "restore "+file, 0)
			}
			return other
		},
	} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				n := standalone(t)
				n.Do(t, "RL.POLICY.SET month LIMIT 1000 WINDOW 1mo ALGO fixed-window")
				n.Do(t, "RL.CLIENT.SET acme ANCHOR 1999-12-01T00:03")
				n.Do(t, "RL.CHECK acme COST 900")
				n = change(t, n)
				<-time.After(time.Until(minute(2)))
				n.Do(t, "RL.CHECK acme COST 5")
				expect(t, n, 905, 0, minute(3))
				<-time.After(time.Until(minute(3)))
				n.Do(t, "RL.CHECK acme COST 7")
				expect(t, n, 7, 905, minute(1).AddDate(0, 1, 0))
			})
		})
	}
}
