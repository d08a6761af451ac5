package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestAllowList(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.BalancedNodes(t)
		run := func(args string, texts ...string) {
			t.Helper()
			expectOutput(t, nodes[1], args, 0, texts...)
			replicate()
		}
		decides := func(policy, request string) {
			t.Helper()
			for _, n := range nodes {
				if reply := harness.Dial(t, n.Addr, nil).Do(t, "RL.CHECK "+request); !strings.Contains(reply, policy) {
					t.Fatalf("%s: got %s, want the policy %s", request, reply, policy)
				}
			}
		}
		const limits = "policies:\n  - {name: api, limit: 1, window: 1h}\n"
		apply := "policies apply " + servertest.WriteFile(t, "policies.yaml", limits)
		hooks := "exempt --select hooks --from " + servertest.WriteFile(t, "meta.json",
			`{"hooks": ["192.0.2.0/25", "2001:db8::1"], "actions": ["198.51.100.0/24"]}`)
		drop := "block --for 1d --from " + servertest.WriteFile(t, "drop.txt", "192.0.2.64-192.0.2.255\n")
		run(apply, "api")

		run(hooks+" --dry-run", "2 to add, 0 to remove")
		decides("api", "a ADDRESS 192.0.2.7")
		run(hooks, "The list meta is new", "until rlserver unexempt")
		decides("allowlist:meta", "a ADDRESS 192.0.2.7")
		decides("allowlist:meta", "a ADDRESS 2001:db8::1")
		decides("api", "a ADDRESS 2001:db8::2")
		decides("api", "192.0.2.7 ADDRESS 198.51.100.7")
		run("explain --list meta", "Exempt.", "192.0.2.0/25")

		run("exempt --from "+servertest.WriteFile(t, "meta.txt", "2001:db8::1\n"), "0 added, 1 removed, 1 unchanged")
		decides("api", "a ADDRESS 192.0.2.7")
		run("history allowlist:meta", "exempt by default")
		history := harness.Run(t, "history", "--url", "http://"+nodes[0].AdminAddr).Stdout
		run("undo "+strings.Fields(history)[0], "is undone")
		decides("allowlist:meta", "a ADDRESS 192.0.2.7")

		const overlap = "blocklist:drop covers addresses that allowlist:meta exempts: 192.0.2.64/26. The block wins."
		run(drop+" --dry-run", overlap)
		decides("allowlist:meta", "a ADDRESS 192.0.2.70")
		run(drop, overlap)
		decides("blocklist-address:drop", "a ADDRESS 192.0.2.70")
		run("unexempt --list drop", "nothing was removed")
		run("unexempt --list meta", "The allow list was removed")
		decides("api", "a ADDRESS 192.0.2.7")
		run(hooks+" --for 1m", overlap, "It ends at")
		run(hooks+" --for 1s", "lasts longer")

		office := limits + "  - {name: office, exempt: true, scope: blocks, attr: {address: 192.0.2.200}}\n"
		run("policies apply "+servertest.WriteFile(t, "office.yaml", office), "192.0.2.200. The exemption wins.")
		decides("api", "a ADDRESS 192.0.2.200")
		decides("allowlist:meta", "a ADDRESS 192.0.2.7")
		<-time.After(time.Minute)
		decides("api", "a ADDRESS 192.0.2.7")

		run(hooks, "The list meta is new")
		run(apply, "- office")
		decides("allowlist:meta", "a ADDRESS 192.0.2.7")
	})
}
