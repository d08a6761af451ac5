package upgrade_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// testScopes tries a 17th scope at each stage of an upgrade from 0.5.0.
func testScopes(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	secret := gatewaySecret(t)
	nodes := newNodes(t, 2, secret...)
	n1, n2 := nodes[0], nodes[1]
	oldGateway := gatewayOf(t, "old", nodes[:1], secret...)
	set := func(i int) string {
		return fmt.Sprintf("RL.POLICY.SET p%d SCOPE s%[1]d LIMIT %d WINDOW %s", i, 100-i, window)
	}

	t.Log("an old member")
	start(t, bin.current, n1)
	start(t, bin.released, n2, oldGateway)
	settle(t, nodes)
	for i := range 16 {
		n1.retry(t, strings.Fields(set(i))...)
	}
	run(t, bin.current, "block", "--url", n1.adminURL(t), "--for", "1h", "mallory") // it takes a scope that is in use
	want := policies(t, n1)
	// The leader words the refusal, and either node may lead.
	refusal := n1.do(strings.Fields(set(16))...).Error()
	must(t, matches(fmt.Sprint(refusal), "node n2 is too old for more than 16 scopes|one of the 16 scopes"))

	t.Log("the entry stays refused when the new release replays it")
	restart(t, bin.current, n2)
	awaitApplied(t, nodes)
	checkPolicies(t, nodes, want)

	t.Log("an old gateway applies all scopes")
	for i := 16; i < 20; i++ {
		n2.retry(t, strings.Fields(set(i))...)
	}
	checkPolicies(t, []*node{n1, oldGateway}, policies(t, n2))
	exchange{"RL.CHECK ada COST 81 PEEK", "1 81 0"}.check(t, oldGateway)

	t.Log("a rollback after the first use")
	stop(t, syscall.SIGKILL, n2)
	checkCannotStart(t, bin.released, n2, "this directory needs feature level 9: upgrade this node")
}
