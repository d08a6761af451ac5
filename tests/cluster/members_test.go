package cluster_test

import (
	"crypto/tls"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestClusterRemoved checks that a removed node exits with a reason, also after a restart with its
// old data. After RL.NODE.ADD, it can rejoin with that data. With an empty directory, it can rejoin
// without RL.NODE.ADD.
func TestClusterRemoved(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.ThreeNodes(t)
		leader, others := harness.WaitLeader(t, nodes...)
		gone, stays := others[0], others[1]
		stays.SetPolicy(t, "a", 5)
		if reply, err := stays.Try("RL.NODE.REMOVE " + leader.Name); err != nil || !strings.HasPrefix(reply, "-ERR cannot remove the leader") {
			t.Errorf("the removal of the leader: %s %v", reply, err)
		}
		stays.Do(t, "RL.NODE.REMOVE "+gone.Name)
		gone.ExpectExit(t, "was removed from its cluster")
		if list := leader.Do(t, "RL.NODE.LIST"); strings.Contains(list, "[name "+gone.Name+" ") {
			t.Errorf("the node is still a member: %s", list)
		}

		servesNothing(t, gone, "--join", leader.BusAddr)
		gone.ExpectExit(t, "start it with an empty directory, or let it come back with RL.NODE.ADD "+gone.Name)

		stays.Do(t, "RL.NODE.ADD "+gone.Name)
		gone.Start(t, "--join", leader.BusAddr).ExpectReady(t)
		gone.ExpectPolicies(t, map[string]int{"a": 5})

		// This time the node is removed while it is down.
		gone.Kill(t)
		stays.Do(t, "RL.NODE.REMOVE "+gone.Name)
		stays.SetPolicy(t, "a", 6)
		servesNothing(t, gone)
		gone.ExpectExit(t, "was removed from its cluster")

		if err := os.RemoveAll(gone.Dir); err != nil {
			t.Fatal(err)
		}
		gone.Start(t, "--join", leader.BusAddr).ExpectReady(t)
		gone.ExpectPolicies(t, map[string]int{"a": 6})
		servertest.Eventually(t, "three voters that live", func() bool { return leader.Status(t)["voters_alive"] == "3" })
	})
}

// servesNothing starts a node that was removed from its cluster, and sends it requests until it
// exits. Any reply other than a LOADING error fails the test.
func servesNothing(t *testing.T, n *harness.Node, more ...string) {
	t.Helper()
	addr := servertest.FreeAddr(t)
	n.Start(t, append(more, "--addr", addr)...) // overrides any earlier --addr
	n.Addr = addr
	servertest.Eventually(t, n.Name+" ends", func() bool {
		for _, command := range []string{"RL.POLICY.GET a", "RL.CHECK bob", "RL.ALLOW key 1 1s"} {
			if reply, err := n.Try(command); err == nil && !strings.HasPrefix(reply, "-LOADING ") {
				t.Fatalf("%s answers %s: %s", n.Name, command, reply)
			}
		}
		select {
		case <-n.Exited:
			return true
		default:
			return false
		}
	})
}

// TestClusterRefusesForeignNodes tries to add nodes with a name or address that is in use, a wrong
// secret, or the data of another cluster. The member list must not change. Each rejected node must
// log the reason, and so must the contacted member if it knows the reason.
func TestClusterRefusesForeignNodes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.ThreeNodes(t)
		first := nodes[0]
		list := func() string { // the member list without epochs and slot counts, which can change at any time
			return regexp.MustCompile(` (epoch|slots) :\d+`).ReplaceAllString(first.Do(t, "RL.NODE.LIST"), "")
		}
		servertest.Eventually(t, "three that live", func() bool { return strings.Count(list(), " state alive") == 3 })
		before := list()

		harness.NewNode(t, "n2").Start(t, "--join", first.BusAddr).ExpectExit(t, "the name n2 belongs to node")

		// A node that bootstrapped its own cluster may not join, even with the same secret.
		foreign := harness.NewNode(t, "m1").Start(t, "--bootstrap-expect", "1")
		foreign.ExpectReady(t)
		foreign.Kill(t)
		foreign.Start(t, "--join", first.BusAddr).ExpectReady(t)
		logs(t, foreign, "the node is not part of its cluster yet", "refused by the peer (cluster)")
		logs(t, first, "bus connection refused", `"why":"cluster"`)
		foreign.Kill(t)

		stranger := harness.NewNode(t, "n4")
		stranger.SecretFile = servertest.WriteFile(t, "secret", "another secret of 32 bytes, or more\n")
		expectJoinError(t, stranger.Start(t, "--join", first.BusAddr), "secret")
		logs(t, first, "bus connection refused", `"why":"tls"`)
		stranger.Kill(t)

		// A node may not join if it announces another node's address, because it would be unreachable.
		liar := harness.NewNode(t, "n5").Start(t, "--join", first.BusAddr, "--announce-bus-addr", nodes[1].BusAddr)
		expectJoinError(t, liar, "belongs to node n2")
		liar.Kill(t)
		taken := harness.NewNode(t, "n6").Start(t, "--join", first.BusAddr, "--bus-addr", nodes[1].BusAddr)
		taken.ExpectExit(t, "cannot listen on "+nodes[1].BusAddr+" (--bus-addr)")

		if after := list(); after != before {
			t.Errorf("the members were\n%s\nand are\n%s", before, after)
		}
		first.SetPolicy(t, "a", 1)
	})
}

// expectJoinError waits until the node logs that it has not joined its cluster, with a reason that
// contains why. The node must not be ready, and must answer a request with a LOADING error.
func expectJoinError(t *testing.T, n *harness.Node, why string) {
	t.Helper()
	n.ExpectUnready(t)
	logs(t, n, "the node is not part of its cluster yet", why)
	if reply, err := n.Try("RL.CHECK bob"); err != nil || !strings.HasPrefix(reply, "-LOADING ") {
		t.Errorf("%s answers %s %v", n.Name, reply, err)
	}
}

// logs waits until the node's server log has a line that contains both message and why.
func logs(t *testing.T, n *harness.Node, message, why string) {
	t.Helper()
	servertest.Eventually(t, n.Name+" says "+why, func() bool {
		for line := range strings.Lines(n.Log.String()) {
			if strings.Contains(line, message) && strings.Contains(line, why) {
				return true
			}
		}
		return false
	})
}

// TestBusRefusesUnverifiedPeers sends other protocols, and TLS without a certificate, to the bus
// port, which nodes use to talk to each other. These connections must get no data. The cluster must
// keep its leader and still accept writes.
func TestBusRefusesUnverifiedPeers(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.ThreeNodes(t)
		leader, _ := harness.WaitLeader(t, nodes...)
		for name, words := range map[string]string{
			"RESP":    "*1\r\n$4\r\nPING\r\n",
			"inline":  "PING\r\n",
			"HTTP":    "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n",
			"garbage": strings.Repeat("\x16\x03\x01\xff\xff\x00\x9f", 1000),
			"nothing": "",
		} {
			var all []*harness.Client
			for _, n := range nodes {
				c := harness.Dial(t, n.BusAddr, nil)
				_, _ = io.WriteString(c, words) // the node may close the connection during the write
				all = append(all, c)
			}
			for _, c := range all {
				answer, _ := io.ReadAll(c) // only the received bytes matter, not how the connection ends
				// The node may reply only with a TLS alert: 7 bytes, of which the first is 21.
				if len(answer) > 7 || len(answer) > 0 && answer[0] != 21 {
					t.Errorf("%s gets %q", name, answer)
				}
			}
		}
		// Without a certificate, the client finishes its handshake before the server rejects it.
		c, err := harness.TryDial(t, leader.BusAddr, &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13}) //nolint:gosec // an unverified peer
		if err == nil {
			defer c.Close()
			if answer, err := io.ReadAll(c); len(answer) > 0 || err == nil {
				t.Errorf("a client without a key gets %q, %v", answer, err)
			}
		}
		begun := time.Now()
		leader.SetPolicy(t, "a", 1)
		if took := time.Since(begun); took > time.Second {
			t.Errorf("a write took %s", took)
		}
		if after, _ := harness.WaitLeader(t, nodes...); after != leader {
			t.Errorf("%s led, now %s does", leader.Name, after.Name)
		}
	})
}
