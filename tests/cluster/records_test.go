package cluster_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// plansFile returns two quotas that share a bucket. Their window ends in about half a year.
func plansFile() string {
	return fmt.Sprintf(`policies:
  - {name: free, tier: free, bucket: quota, limit: 10, window: 1y, algo: fixed-window, anchor: %[1]s}
  - {name: pro, tier: pro, bucket: quota, limit: 100, window: 1y, algo: fixed-window, anchor: %[1]s}
`, monthsAgo(6))
}

func monthsAgo(months int) string { return time.Now().AddDate(0, -months, 0).Format("2006-01") + "-15" }

// importRecords imports records with the names c0, c1 and so on, and one API key each.
func importRecords(t *testing.T, n *harness.Node, count int) {
	t.Helper()
	var text strings.Builder
	text.WriteString("client,tier,api_key\n")
	for i := range count {
		fmt.Fprintf(&text, "c%[1]d,free,key-of-c%[1]d\n", i)
	}
	file := servertest.WriteFile(t, "clients.csv", text.String())
	got := harness.Run(t, "clients", "import", "--url", "http://"+n.AdminAddr, file)
	if got.Exit != 0 {
		t.Fatalf("%+v", got)
	}
}

// catchUp waits until the others have applied what n has.
func catchUp(t *testing.T, n *harness.Node, others ...*harness.Node) {
	t.Helper()
	want := appliedIndex(t, n)
	for _, other := range others {
		servertest.Eventually(t, "the changes on "+other.Name, func() bool { return appliedIndex(t, other) >= want })
	}
}

func appliedIndex(t *testing.T, n *harness.Node) int64 {
	t.Helper()
	return harness.NumberAfter(n.Status(t)["applied"], "")
}

// expectUsage checks the client's only quota, as each node reports it.
func expectUsage(t *testing.T, client, policy string, limit, used, granted int, nodes ...*harness.Node) {
	t.Helper()
	begin := fmt.Sprintf("[[policy %s limit :%d used :%d remaining :%d reset_ms :", policy, limit, used, limit-used)
	end := fmt.Sprintf(" granted :%d start_ms :", granted)
	for _, n := range nodes {
		if reply := n.Do(t, "RL.USAGE "+client); !strings.HasPrefix(reply, begin) || !strings.Contains(reply, end) ||
			strings.Count(reply, "[policy ") != 1 {
			t.Errorf("%s: the usage of %s is %s, want %s...%s", n.Name, client, reply, begin, end)
		}
	}
}

// TestPlansInCluster uses a client's quota through all nodes and a gateway in turn, while its grant and
// its plan change.
func TestPlansInCluster(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.BalancedNodes(t, withGateways(t)...)
		all := append([]*harness.Node{startGateway(t, "g1", members[0], "--on-error", "closed")}, members...)
		apply(t, members[0], plansFile())
		change := func(n *harness.Node, command string) {
			n.Do(t, command)
			catchUp(t, n, all...)
		}
		allowed := func(client string, requests int) (count int) {
			for i := range requests {
				if strings.HasPrefix(all[i%len(all)].Do(t, "RL.CHECK nobody APIKEY key-of-"+client), "[:1 ") {
					count++
				}
			}
			return count
		}
		client := (&harness.Cluster{Nodes: members}).ClientOf(t, members[2])
		change(members[0], "RL.CLIENT.SET "+client+" TIER free APIKEY key-of-"+client)
		if got := allowed(client, 20); got != 10 {
			t.Errorf("the free plan allowed %d requests, want 10", got)
		}

		t.Log("a grant counts once, however often it is sent and wherever it is used")
		for _, n := range members {
			change(n, "RL.GRANT "+client+" 5 POLICY free")
		}
		if got := allowed(client, 40); got != 5 {
			t.Errorf("a grant of 5 allowed %d requests", got)
		}
		expectUsage(t, client, "free", 15, 15, 5, all...)

		t.Log("a change of plan keeps the used units and the grant")
		change(members[1], "RL.CLIENT.SET "+client+" TIER pro")
		expectUsage(t, client, "pro", 105, 15, 5, all...)
		if got := allowed(client, 120); got != 90 {
			t.Errorf("the pro plan allowed %d more requests, want 90", got)
		}

		t.Log("policies apply leaves the record alone, even if it deletes the client's policy")
		record := members[0].Do(t, "RL.CLIENT.GET "+client)
		apply(t, members[1], "policies: [{name: other, tier: other, limit: 1, window: 1s}]")
		catchUp(t, members[1], all...)
		for _, n := range all {
			if now := n.Do(t, "RL.CLIENT.GET "+client); now != record {
				t.Errorf("%s: the record changed from %s to %s", n.Name, record, now)
			}
		}
	})
}

// TestGatewayGetsRecordsAsChanges checks that a change does not send all records to a gateway again.
func TestGatewayGetsRecordsAsChanges(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		const records = 20_000
		n := harness.NewNode(t, "n1").Start(t, append(withGateways(t), "--bootstrap-expect", "1")...)
		n.ExpectReady(t)
		apply(t, n, plansFile())
		importRecords(t, n, records)
		g := startGateway(t, "g1", n)
		catchUp(t, n, g)
		bytesRead := func() int64 { return servertest.Network(t).Sent(n.IP, g.IP) }
		before := bytesRead()
		for _, command := range []string{"RL.CLIENT.SET c1 TIER pro", "RL.GRANT c1 5 POLICY pro", "RL.CLIENT.DEL c2"} {
			n.Do(t, command)
			catchUp(t, n, g)
		}
		const allKeys = records * 32 // bytes of their hashes
		if read := bytesRead() - before; before < allKeys || read >= allKeys {
			t.Errorf("the gateway read %d bytes for all records, and %d for three changes", before, read)
		}
		expectUsage(t, "nobody APIKEY key-of-c1", "pro", 105, 0, 5, g)
		expectUsage(t, "nobody APIKEY key-of-c3", "free", 10, 0, 0, g)
		if reply := g.Do(t, "RL.USAGE nobody APIKEY key-of-c2"); reply != "[]" {
			t.Errorf("the key of a deleted record: %s", reply)
		}
	})
}

// TestNewGatewayUnderLoad checks that nobody waits for a gateway that fetches many records over slow links, and
// that the gateway decides nothing without them.
func TestNewGatewayUnderLoad(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.BalancedNodes(t, withGateways(t)...)
		apply(t, members[0], "policies: [{name: free, tier: free, limit: 1000000, window: 1h}]")
		importRecords(t, members[0], 100_000)
		catchUp(t, members[0], members...)
		faults := func(nodes ...*harness.Node) (sum float64) {
			for _, n := range nodes {
				sum += metric(t, n, "rlserver_fallbacks_total") + metric(t, n, "rlserver_lease_lapses_total")
			}
			return sum
		}
		before := faults(members...)
		const check = "RL.CHECK nobody APIKEY key-of-c99999" // the last record
		load := harness.StartLoad(t, members, 6, check)

		g := &harness.Node{Name: "g1", Host: servertest.Network(t).NewAddr()}
		for _, n := range members {
			servertest.Network(t).Delay(n.IP, g.Host, 40*time.Millisecond)
		}
		g.Start(t, append(withGateways(t), "--role", "gateway", "--join", members[0].BusAddr)...).ExpectReady(t)
		if reply := g.Do(t, check); !strings.HasPrefix(reply, "[:1 :1000000 ") {
			t.Errorf("the gateway's first decision is %s", reply)
		}
		load.After(3 * time.Second)
		allowed, _ := load.Stop()
		load.ExpectNoErrors()
		if more := faults(members...) + faults(g) - before; more != 0 || allowed == 0 {
			t.Errorf("%g fallbacks and lapsed leases, with %d allowed requests", more, allowed)
		}
	})
}

// storedClients returns the records and grants of n, and the records that their present and former keys select.
func storedClients(t *testing.T, n *harness.Node) string {
	t.Helper()
	text := n.Do(t, "RL.CLIENT.LIST")
	for _, key := range []string{"first", "second", "third"} {
		_, record, _ := strings.Cut(n.Do(t, "RL.EXPLAIN nobody APIKEY "+key), " record ")
		text += "\n" + key + ": " + record
	}
	return text
}

// snapshotIndex returns the Raft log index of the node's newest Raft snapshot, or 0.
func snapshotIndex(n *harness.Node) (newest int64) {
	files, _ := filepath.Glob(filepath.Join(n.Dir, "raft", "snapshots", "*[0-9]", "state.bin"))
	for _, file := range files {
		var term, index int64
		if _, err := fmt.Sscanf(filepath.Base(filepath.Dir(file)), "%d-%d", &term, &index); err == nil {
			newest = max(newest, index)
		}
	}
	return newest
}

// TestRecordsSurvive takes records and grants through the failures that policies survive.
func TestRecordsSurvive(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.ThreeNodes(t, withGateways(t)...)
		var want string
		change := func(n *harness.Node, commands ...string) {
			for _, command := range commands {
				n.Do(t, command)
			}
			want = storedClients(t, n)
		}
		expect := func(nodes ...*harness.Node) {
			t.Helper()
			for _, n := range nodes {
				servertest.Eventually(t, "the records on "+n.Name, func() bool { return storedClients(t, n) == want })
			}
		}
		killAndRestartAll := func() {
			for _, n := range members {
				n.Kill(t)
			}
			members[0].Start(t).ExpectUnready(t)
			for _, n := range members[1:] {
				n.Start(t, "--join", members[0].BusAddr)
			}
			for _, n := range members {
				n.ExpectReady(t)
			}
		}
		apply(t, members[0], plansFile())
		change(members[0],
			"RL.CLIENT.SET acme TIER free ATTR region eu APIKEY first ANCHOR "+monthsAgo(3),
			"RL.CLIENT.SET globex TIER pro APIKEY second",
			"RL.GRANT acme 5 POLICY free")

		t.Log("all nodes are killed, and replay the Raft log")
		killAndRestartAll()
		expect(members...)

		t.Log("a node misses so much that it needs a Raft snapshot")
		leader, followers := harness.WaitLeader(t, members...)
		behind := followers[0]
		behind.Kill(t)
		const trailingLogs = 10_240 // entries that a node keeps after a Raft snapshot
		enough := appliedIndex(t, leader) + trailingLogs + 100
		change(leader, "RL.CLIENT.DEL globex", "RL.CLIENT.SET acme APIKEY third", "RL.GRANT acme 7 POLICY free")
		load := harness.StartLoad(t, []*harness.Node{leader}, 50, "RL.CLIENT.SET ballast ATTR a "+strings.Repeat("x", 400))
		servertest.Within(t, 4*servertest.Timeout, "Raft snapshots", func() bool {
			return snapshotIndex(leader) > enough && snapshotIndex(followers[1]) > enough
		})
		load.Stop()
		catchUp(t, leader, followers[1])
		change(leader)
		behind.Start(t, "--join", leader.BusAddr).ExpectReady(t)
		expect(behind)
		if got := snapshotIndex(behind); got <= enough {
			t.Errorf("%s caught up without the leader's Raft snapshot: its newest is at %d", behind.Name, got)
		}

		t.Log("all nodes are killed, and start from their Raft snapshots")
		killAndRestartAll()
		expect(members...)

		t.Log("the majority is lost, and a new node and a gateway join the survivor")
		for _, n := range members {
			n.Kill(t)
		}
		if got := harness.Run(t, "cluster", "recover", "--dir", behind.Dir); got.Exit != 0 {
			t.Fatalf("%+v", got)
		}
		behind.Start(t).ExpectReady(t)
		joined := harness.NewNode(t, "n4")
		joined.Start(t, slices.Concat(behind.Flags, []string{"--join", behind.BusAddr})...).ExpectReady(t)
		gateway := startGateway(t, "g1", joined)
		expect(behind, joined, gateway)
		servertest.Eventually(t, "the grant in a decision", func() bool {
			return strings.HasPrefix(gateway.Do(t, "RL.CHECK nobody APIKEY third PEEK"), "[:1 :17 ")
		})
	})
}
