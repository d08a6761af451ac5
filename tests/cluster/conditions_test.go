package cluster_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const blockedRanges = 100_000

// blockedNetwork returns the first three bytes of the nth range.
func blockedNetwork(n int) string { return fmt.Sprintf("%d.%d.%d", 10+n>>16, n>>8&255, n&255) }

// conditionsFile returns policies with a blocklist whose ranges begin with number first.
func conditionsFile(first int) string {
	var file strings.Builder
	file.WriteString(`policies:
  - {name: everybody, limit: 100000, window: 366d}
  - {name: office, exempt: true, attr: {address: [198.51.100.0/24, "2001:db8:1::/48"]}}
  - {name: logins, endpoint: "/login*", per: address, prefix4: 24, limit: 100, window: 366d}
  - name: abuse
    limit: 0
    scope: blocks
    attr:
      address:
`)
	for n := range blockedRanges {
		fmt.Fprintf(&file, "        - %s.0/24\n", blockedNetwork(first+n))
	}
	return file.String()
}

// apply applies a file of policies through n.
func apply(t *testing.T, n *harness.Node, text string) {
	t.Helper()
	file := servertest.WriteFile(t, "limits.yaml", text)
	if got := harness.Run(t, "policies", "apply", "--yes", "--url", "http://"+n.AdminAddr, file); got.Exit != 0 {
		t.Fatalf("%+v", got)
	}
}

// expectBlocklist waits until the nodes block both ends of the list in conditionsFile(first), but
// not their neighbors.
func expectBlocklist(t *testing.T, first int, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		blocks := func(number int) bool {
			reply := n.Do(t, "RL.CHECK mallory ATTR address "+blockedNetwork(number)+".7")
			return strings.HasPrefix(reply, "[:0 :0 :0 :-1 :-1 abuse ")
		}
		end := first + blockedRanges
		servertest.Eventually(t, "the blocklist on "+n.Name, func() bool {
			return !blocks(first-1) && blocks(first) && blocks(end-1) && !blocks(end)
		})
	}
}

// TestConditionsInCluster follows a blocklist of 100,000 ranges, an exemption and a policy with
// PREFIX4 through a cluster with gateways.
func TestConditionsInCluster(t *testing.T) {
	servertest.BeforeRelease(t)
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.BalancedNodes(t, withGateways(t)...)
		leader, followers := harness.WaitLeader(t, members...)
		gateway := startGateway(t, "g1", leader, "--on-error", "closed")
		all := append([]*harness.Node{gateway}, members...)
		term := leader.Status(t)["term"]

		t.Log("the blocklist changes until the nodes write a Raft snapshot")
		const versions = 2 // each has about 3 MB, and 4 MB cause a Raft snapshot
		for first := 1; first <= versions; first++ {
			apply(t, followers[0], conditionsFile(first))
			expectBlocklist(t, first, all...)
		}
		for _, n := range members {
			servertest.Eventually(t, "a Raft snapshot on "+n.Name, func() bool {
				found, _ := filepath.Glob(filepath.Join(n.Dir, "raft", "snapshots", "*[0-9]", "state.bin"))
				return len(found) > 0
			})
			if now := n.Status(t)["term"]; now != term {
				t.Errorf("%s went from term %s to %s", n.Name, term, now)
			}
		}

		t.Log("the addresses of a /24 share a bucket, whichever node is asked")
		for network := range 12 { // enough for every node to own some
			for i, n := range all {
				reply := n.Do(t, fmt.Sprintf("RL.CHECK c%d ENDPOINT /login.php ATTR address 172.16.%d.%d", i, network, 60*i))
				if !strings.HasPrefix(reply, fmt.Sprintf("[:1 :100 :%d ", 99-i)) || !strings.HasSuffix(reply, " :0]") {
					t.Errorf("%s, network %d: %s", n.Name, network, reply)
				}
			}
		}

		t.Log("a restarted node, a new node and a new gateway have the blocklist")
		followers[0].Kill(t)
		followers[0].Start(t, "--join", leader.BusAddr).ExpectReady(t)
		joined := harness.NewNode(t, "n4")
		joined.Start(t, slices.Concat(leader.Flags, []string{"--join", leader.BusAddr})...).ExpectReady(t)
		expectBlocklist(t, versions, followers[0], joined, startGateway(t, "g2", joined))

		t.Log("an exemption needs no owner")
		client := (&harness.Cluster{Nodes: members}).ClientOf(t, leader)
		for _, n := range []*harness.Node{leader, followers[1], joined} { // without a majority, no node takes over
			n.Kill(t)
		}
		for _, n := range []*harness.Node{followers[0], gateway} {
			servertest.Eventually(t, "a fallback on "+n.Name, func() bool {
				return strings.HasSuffix(n.Do(t, "RL.CHECK "+client+" ATTR address 192.0.2.7"), " :2]")
			})
			fallbacks := metric(t, n, "rlserver_fallbacks_total")
			reply := n.Do(t, "RL.CHECK "+client+" ATTR address 198.51.100.7")
			if !strings.HasPrefix(reply, "[:1 :0 :0 :0 :0 office ") || !strings.HasSuffix(reply, " :0 :0 :0]") {
				t.Errorf("%s: %s", n.Name, reply)
			}
			if now := metric(t, n, "rlserver_fallbacks_total"); now != fallbacks {
				t.Errorf("%s counted %v fallbacks for an exempt request", n.Name, now-fallbacks)
			}
		}
	})
}
