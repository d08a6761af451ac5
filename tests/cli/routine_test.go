package cli_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// These tests show that a routine command destroys nothing that it was not told to.

const apiFile = "policies:\n  - {name: api, limit: 100, window: 1h}\n"

func applying(t *testing.T, file string) string {
	t.Helper()
	return "policies apply " + servertest.WriteFile(t, "limits.yaml", file)
}

func expectInReply(t *testing.T, n *harness.Node, command, text string) {
	t.Helper()
	if reply := harness.Dial(t, n.Addr, nil).Do(t, command); !strings.Contains(reply, text) {
		t.Fatalf("%s: got %s, want %s", command, reply, text)
	}
}

func TestFileLeavesBlocksAndAllowLists(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.BalancedNodes(t)[1]
		own := apiFile + "  - {name: ban, limit: 0, client: eve}\n  - {name: 'block:bob', limit: 0, client: bob}\n"
		expectOutput(t, n, applying(t, own), 0, "3 added")
		for _, args := range []string{
			"block mallory", "block 203.0.113.7", "block 10.0.0.0/8", "block trudy --for 1h",
			"block --from " + servertest.WriteFile(t, "drop.txt", "198.51.100.0/24\n"),
			"exempt --from " + servertest.WriteFile(t, "office.txt", "192.0.2.0/24\n"),
		} {
			expectOutput(t, n, args, 0, "was stored")
		}
		expectOutput(t, n, applying(t, own)+" --dry-run", 0, "nothing to change", "block and exempt stay (8)")
		expectOutput(t, n, applying(t, apiFile), 0, "- ban", "- block:bob", "0 added, 0 changed, 2 deleted")
		servertest.ExpectPut(t, "http://"+n.AdminAddr+"/v1/policies", apiFile, http.StatusOK, "\"changes\": [\n]")
		for request, policy := range map[string]string{
			"mallory": "block:mallory", "trudy": "block:trudy", "10.1.1.1": "block:10.0.0.0/8", "eve": "api", "bob": "api",
			"a ADDRESS 203.0.113.7":  "block-address:203.0.113.7",
			"a ADDRESS 198.51.100.1": "blocklist-address:drop",
			"198.51.100.1":           "blocklist:drop",
			"a ADDRESS 192.0.2.1":    "allowlist:office",
		} {
			expectInReply(t, n, "RL.CHECK "+request, policy)
		}

		export := harness.Run(t, "policies", "export", "--url", "http://"+n.AdminAddr)
		expectOutput(t, n, "unblock mallory", 0, "Blocks removed: 1")
		expectOutput(t, n, "unexempt --list office", 0, "was removed")
		expectOutput(t, n, applying(t, export.Stdout), 0, "nothing to change")
	})
}

// The exports of release 0.7.0 have such copies.
func TestCopyOfABlockInAFile(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.BalancedNodes(t)[1]
		const block = "  - {name: 'block:mallory', limit: 0, client: mallory, scope: blocks, priority: 1000000000}\n"
		const list = "  - {name: 'allowlist:office', exempt: true, attr: {address: 192.0.2.0/24}}\n"
		expectOutput(t, n, "block mallory", 0, "was stored")
		expectOutput(t, n, "exempt --from "+servertest.WriteFile(t, "office.txt", "192.0.2.0/24\n"), 0, "was stored")
		expectOutput(t, n, applying(t, apiFile+block+list), 0, "1 added, 0 changed, 0 deleted")

		expectOutput(t, n, applying(t, apiFile+"  - {name: 'block:mallory', limit: 9, window: 1s}\n"), 1, "belongs to")
		expectOutput(t, n, "unblock mallory", 0, "Blocks removed: 1")
		expectOutput(t, n, applying(t, apiFile+block), 1, `policy "block:mallory" belongs to`)
		expectInReply(t, n, "RL.CHECK mallory", "api")

		expectOutput(t, n, "exempt --from "+servertest.WriteFile(t, "office.txt", "192.0.3.0/24\n"), 0, "1 removed")
		expectOutput(t, n, applying(t, apiFile+list), 1, `policy "allowlist:office" belongs to`)
		expectInReply(t, n, "RL.CHECK a ADDRESS 192.0.3.1", "allowlist:office")
	})
}

func TestFilesAndBlocksAtOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t)
		for round := range 10 {
			client := fmt.Sprint("c", round)
			apply := applying(t, fmt.Sprintf("policies: [{name: api%d, limit: 9, window: 1h}]", round))
			var all sync.WaitGroup
			for _, n := range nodes {
				all.Go(func() { expectOutput(t, n, apply, 0, "") })
			}
			<-time.After(time.Duration(round) * time.Millisecond)
			expectOutput(t, nodes[round%3], "block "+client, 0, "was stored")
			all.Wait()
			replicate()
			expectInReply(t, nodes[0], "RL.CHECK "+client, "block:"+client)
			expectInReply(t, nodes[0], "RL.CHECK ada", fmt.Sprint("api", round))
		}
	})
}

func TestPermanentPolicyGetsNoEnd(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.BalancedNodes(t)[1]
		expectOutput(t, n, applying(t, apiFile), 0, "1 added")
		const refusal = `"api" is permanent`
		expectInReply(t, n, "RL.POLICY.SET api LIMIT 5 WINDOW 1h EXPIRES 1m", refusal)
		expectInReply(t, n, "RL.POLICY.SET api LIMIT 5 WINDOW 1h EXPIRES 1m IFVERSION 0", "the policy exists")
		servertest.ExpectPut(t, "http://"+n.AdminAddr+"/v1/policies/api", `{"limit": 0, "expires": "1m"}`,
			http.StatusBadRequest, "is permanent")
		for _, end := range []string{"2000-01-01T00:10:00Z", "1999-01-01T00:00:00Z"} { // it is the year 2000
			apply := applying(t, "policies: [{name: api, limit: 5, window: 1h, expires: "+end+"}]")
			for _, flag := range []string{"", " --keep", " --dry-run"} {
				expectOutput(t, n, apply+flag, 1, refusal)
			}
		}

		drop := "block --from " + servertest.WriteFile(t, "drop.txt", "198.51.100.0/24\n")
		office := "exempt --from " + servertest.WriteFile(t, "office.txt", "192.0.2.0/24\n")
		for _, args := range []string{"block mallory", drop, office} {
			expectOutput(t, n, args, 0, "was stored")
			expectOutput(t, n, args+" --for 1m", 0, "nothing was changed")
		}
		n.Do(t, "RL.POLICY.SET blocklist:own LIMIT 0 CLIENT 203.0.113.0/24")
		expectOutput(t, n, drop+" --name own --for 1m --shorten", 1, `"blocklist:own" is permanent`)
		<-time.After(2 * time.Minute)
		expectInReply(t, n, "RL.CHECK ada", ":1 :100 :99")
		expectInReply(t, n, "RL.CHECK mallory", "block:mallory")
		expectInReply(t, n, "RL.CHECK 198.51.100.1", "blocklist:drop")
		expectInReply(t, n, "RL.CHECK ada ADDRESS 192.0.2.1", "allowlist:office")
	})
}

func TestTemporaryAndPermanentWritesAtOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t)
		for round := range 12 {
			name := fmt.Sprint("p", round)
			var all sync.WaitGroup
			for i, n := range nodes {
				c := harness.Dial(t, n.Addr, nil)
				all.Go(func() {
					reply := c.Do(t, fmt.Sprintf("RL.POLICY.SET %s LIMIT %d WINDOW 1h EXPIRES 1h", name, i%2+1))
					if !strings.HasPrefix(reply, ":") && !strings.Contains(reply, "is permanent") {
						t.Errorf("round %d: %s", round, reply)
					}
				})
			}
			<-time.After(time.Duration(round) * time.Millisecond)
			nodes[round%3].Do(t, "RL.POLICY.SET "+name+" LIMIT 100 WINDOW 1h")
			all.Wait()
			replicate()
			expectInReply(t, nodes[0], "RL.POLICY.GET "+name, "limit 100")
		}
	})
}

func TestResetLeavesQuotas(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.BalancedNodes(t)[1]
		expectOutput(t, n, applying(t, apiFile+
			"  - {name: month, tier: pro, limit: 10, window: 1mo, algo: fixed-window, scope: m}\n"+
			"  - {name: day, endpoint: /export, limit: 10, window: 1d, scope: d}\n"), 0, "3 added")
		n.Do(t, "RL.CLIENT.SET acme TIER pro")
		replicate()
		n.Do(t, "RL.CHECK acme ENDPOINT /export COST 10")
		n.Do(t, "RL.ALLOW acme 10 30d COST 10")
		expectOutput(t, n, "explain acme --endpoint /export", 0,
			"rlserver grant acme UNITS --policy month", "To erase this quota's count: rlserver reset --policy day")

		expectOutput(t, n, "reset acme", 0, "Buckets reset: 1.", "only if you name its policy", "rlserver grant acme")
		for _, flags := range []string{"--tier pro", "--endpoint /export", "--attr a=b"} {
			expectOutput(t, n, "reset acme "+flags, 0, "Nothing was reset")
		}
		expectInReply(t, n, "RL.RESET acme POLICY *", ":0")
		expectInReply(t, n, "RL.RESET acme POLICY * TIER pro ENDPOINT /export", ":0")

		expectOutput(t, n, "reset acme --policy month", 0, "10 of 10 units were used")
		expectOutput(t, n, "reset --bucket acme", 0, "10 of 10 units were used")
		expectInReply(t, n, "RL.RESET acme POLICY day", ":1")
	})
}

// Only its owner knows whether a key is a quota.
func TestResetOfAKeyWithoutItsOwner(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t)
		_, followers := harness.WaitLeader(t, nodes...)
		key := (&harness.Cluster{Nodes: nodes}).ClientOf(t, followers[0])
		followers[0].Do(t, "RL.ALLOW "+key+" 1 1h")
		followers[0].Kill(t)
		expectOutput(t, followers[1], "reset "+key, 2, "but not all")
	})
}
