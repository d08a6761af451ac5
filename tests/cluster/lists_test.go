package cluster_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/tests/harness"
)

func listedAddress(n int) string {
	return fmt.Sprintf("%d.%d.%d.7", 20+n>>16, n>>8&255, n&255)
}

// listFile returns the longest list, with the addresses from number first.
func listFile(t *testing.T, first int) string {
	t.Helper()
	var file strings.Builder
	for n := range adminapi.MaxBlockList {
		fmt.Fprintln(&file, listedAddress(first+n))
	}
	return servertest.WriteFile(t, "drop.txt", file.String())
}

func expectListFile(t *testing.T, first int, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		blocks := func(number int) bool {
			return strings.Contains(n.Do(t, "RL.CHECK "+listedAddress(number)), " blocklist:drop ") &&
				strings.Contains(n.Do(t, "RL.CHECK c ADDRESS "+listedAddress(number)), " blocklist-address:drop ")
		}
		end := first + adminapi.MaxBlockList
		servertest.Eventually(t, "the list on "+n.Name, func() bool {
			return !blocks(first-1) && blocks(first) && blocks(end-1) && !blocks(end)
		})
	}
}

// A list of a million ranges reaches all nodes, and returns from the history, a backup and a Raft snapshot. Requests
// beside it find no missing lease or owner. Work takes no simulated time, so this cannot show that nothing stalls.
func TestMillionRangesInCluster(t *testing.T) {
	servertest.BeforeRelease(t)
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.BalancedNodes(t, withGateways(t)...)
		leader, followers := harness.WaitLeader(t, members...)
		all := append([]*harness.Node{startGateway(t, "g1", leader)}, members...)
		run := func(want string, args ...string) string {
			t.Helper()
			got := harness.Run(t, append(args, "--url", "http://"+followers[0].AdminAddr)...)
			if got.Exit != 0 || !strings.Contains(got.Stdout, want) {
				t.Fatalf("%q: want %q, got %.500s%s", args, want, got.Stdout, got.Stderr)
			}
			return got.Stdout
		}
		troubles := func() (sum float64) {
			for _, n := range all {
				sum += metric(t, n, "rlserver_fallbacks_total") + metric(t, n, "rlserver_lease_lapses_total")
			}
			return sum
		}
		entries := func() float64 { return metric(t, leader, "rlserver_raft_applied_index") }
		servertest.Eventually(t, "the end of the entries that assign replicas", func() bool {
			before := entries()
			<-time.After(time.Second) // simulated
			return entries() == before
		})
		atStart := troubles() // leases lapse while the cluster forms
		load := harness.StartLoad(t, all, len(all), "RL.ALLOW k 1000 1s")

		run("is new", "block", "--from", listFile(t, 1))
		expectListFile(t, 1, all...)
		refreshed := listFile(t, 501)
		before := entries()
		run("500 added, 500 removed", "block", "--from", refreshed)
		run("0 added, 0 removed", "block", "--from", refreshed)
		run("nothing to change", "policies", "apply", servertest.WriteFile(t, "all.yaml", run("policies:", "policies", "export")))
		if n := entries() - before; n > 2 {
			t.Errorf("one refresh and two writes without effect took %v entries, with a barrier", n)
		}
		expectListFile(t, 501, all...)
		if got := leader.Do(t, "RL.POLICY.GET blocklist:drop BRIEF"); len(got) > 300 || !strings.Contains(got, "20.1.245.7") {
			t.Errorf("the brief policy is %.300s", got)
		}
		run("blocklist:drop", "explain", listedAddress(900_000))

		t.Log("the list returns from the history, and from a backup")
		backup := filepath.Join(t.TempDir(), "backup")
		run("", "backup", backup)
		run("", "undo", "2")
		expectListFile(t, 1, all...)
		run("Blocks removed: 2", "unblock", "--list", "drop")
		run("", "restore", backup)
		for _, n := range members {
			servertest.Eventually(t, "a Raft snapshot on "+n.Name, func() bool {
				found, _ := filepath.Glob(filepath.Join(n.Dir, "raft", "snapshots", "*[0-9]", "state.bin"))
				return len(found) > 0
			})
		}
		expectListFile(t, 501, append(all, startGateway(t, "g2", leader))...)

		load.Stop()
		load.ExpectNoErrors()
		if n := troubles() - atStart; n > 0 {
			t.Errorf("%v fallbacks and lapsed leases", n)
		}
		followers[1].Kill(t)
		followers[1].Start(t, "--join", leader.BusAddr).ExpectReady(t)
		expectListFile(t, 501, followers[1])
	})
}
