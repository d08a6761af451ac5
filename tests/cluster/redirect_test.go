package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// redirectingNodes starts three nodes with equal shares of the slots and with --redirect. For a key
// of another node, they reply MOVED with that node's address instead of forwarding the request.
func redirectingNodes(t *testing.T) []*harness.Node {
	t.Helper()
	first := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1", "--redirect")
	first.ExpectReady(t)
	all := []*harness.Node{first}
	for _, name := range []string{"n2", "n3"} {
		all = append(all, harness.NewNode(t, name).Start(t, "--join", first.BusAddr, "--redirect"))
	}
	for _, n := range all[1:] {
		n.ExpectReady(t)
	}
	harness.WaitBalanced(t, all)
	return all
}

// TestRedirect checks that all nodes redirect a key to the same owner, which serves it.
func TestRedirect(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := redirectingNodes(t)
		byAddr := map[string]*harness.Node{}
		for _, n := range all {
			byAddr[n.Addr] = n
		}
		servertest.Eventually(t, "one map of the slots on all nodes", func() bool {
			slots := all[0].Do(t, "CLUSTER SLOTS")
			return slots == all[1].Do(t, "CLUSTER SLOTS") && slots == all[2].Do(t, "CLUSTER SLOTS") &&
				strings.HasPrefix(all[2].Do(t, "CLUSTER INFO"), "cluster_state:ok\r\ncluster_slots_assigned:16384\r\ncluster_slots_ok:16384\r\n")
		})
		for _, n := range all {
			id := n.Do(t, "CLUSTER MYID")
			var mine int
			for line := range strings.Lines(n.Do(t, "CLUSTER NODES")) {
				if strings.HasPrefix(line, id+" "+n.Addr+"@") && strings.Contains(line, " myself,master - 0 0 ") {
					mine++
				}
			}
			if mine != 1 {
				t.Errorf("%s: %d lines of CLUSTER NODES are its own", n.Name, mine)
			}
			if got := n.Do(t, "CONFIG GET cluster-enabled"); got != "[cluster-enabled yes]" {
				t.Error(got)
			}
		}
		served := map[*harness.Node]int{}
		for i := range 30 {
			key := fmt.Sprintf("user:%d", i)
			owner := ownerOf(t, all, byAddr, key)
			served[owner]++
			for range 2 {
				owner.Do(t, "RL.ALLOW "+key+" 2 1h")
			}
			if got := owner.Do(t, "RL.ALLOW "+key+" 2 1h"); !strings.HasPrefix(got, "[:0 :2 :0 ") {
				t.Errorf("%s, after two: %s", key, got)
			}
			for _, n := range all {
				if n == owner {
					continue
				}
				want := fmt.Sprintf("-MOVED %s %s", strings.TrimPrefix(n.Do(t, "CLUSTER KEYSLOT "+key), ":"), owner.Addr)
				if got, err := n.Try("RL.ALLOW " + key + " 2 1h"); got != want || err != nil {
					t.Errorf("%s: %s: %s %v, want %s", n.Name, key, got, err, want)
				}
			}
		}
		if len(served) != len(all) {
			t.Errorf("%d nodes count 30 keys", len(served))
		}
		// RL.CHECK has no key by which a cluster client could choose a node, so every node must answer it
		// without a redirect.
		all[0].SetPolicy(t, "everybody", 100)
		for _, n := range all {
			servertest.Eventually(t, "the policy", func() bool { return n.HasPolicy("everybody", 100) })
			for i := range 5 {
				if got := n.Do(t, fmt.Sprintf("RL.CHECK client-%d", i)); !strings.HasPrefix(got, "[:1 :100 ") {
					t.Errorf("%s: %s", n.Name, got)
				}
			}
		}
		// If the key's owner is down, the other nodes must stop redirecting to it. They answer the request
		// themselves, or redirect to a new owner.
		key := "somebody"
		owner := ownerOf(t, all, byAddr, key)
		owner.Kill(t)
		for _, n := range all {
			if n == owner {
				continue
			}
			servertest.Eventually(t, "an answer without the owner", func() bool {
				got, err := n.Try("RL.ALLOW " + key + " 1000 1s")
				if err != nil || !strings.HasPrefix(got, "[:1 ") && got[0] != '-' {
					t.Errorf("%s: %s %v", n.Name, got, err)
				}
				return got[0] != '-' || strings.HasPrefix(got, "-MOVED ") && !strings.HasSuffix(got, " "+owner.Addr)
			})
		}
	})
}

// ownerOf returns the node that owns key, which must not exist yet. It sends TTL to the first node,
// which either answers as the owner or names the owner in a MOVED reply.
func ownerOf(t *testing.T, all []*harness.Node, byAddr map[string]*harness.Node, key string) *harness.Node {
	t.Helper()
	got, err := all[0].Try("TTL " + key)
	if err != nil {
		t.Fatal(err)
	}
	if got == ":-2" {
		return all[0]
	}
	words := strings.Fields(got)
	owner := byAddr[words[len(words)-1]]
	if len(words) != 3 || words[0] != "-MOVED" || owner == nil {
		t.Fatalf("TTL %s: %s", key, got)
	}
	return owner
}
