package upgrade_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// testTarget tries policies with path.N and query.NAME, which 0.5.0 reads but does not obey, at each stage of an upgrade.
func testTarget(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	secret := gatewaySecret(t)
	nodes := newNodes(t, 2, secret...)
	n1, n2 := nodes[0], nodes[1]
	gateway := gatewayOf(t, "old", nodes[:1], secret...)
	set := func(words string) []string {
		return strings.Fields("RL.POLICY.SET p LIMIT 2 WINDOW " + window + " ENDPOINT /users/* " + words)
	}
	expectRefusals := func(tooOld string) {
		t.Helper()
		for words, feature := range map[string]string{
			"PER path.1": "PER path.1", "PER client,query.q": "PER query.q", "ATTR query.q a": "ATTR query.NAME",
		} {
			must(t, matches(fmt.Sprint(n1.do(set(words)...).Error()), tooOld+" is too old for "+feature))
		}
	}

	t.Log("an old member")
	start(t, bin.current, n1)
	start(t, bin.released, n2, gateway)
	settle(t, nodes)
	n1.retry(t, set("PER path")...)
	expectRefusals("node n2")

	t.Log("an old gateway")
	restart(t, bin.current, n2)
	awaitApplied(t, nodes)
	checkPolicies(t, []*node{gateway}, policies(t, n1))
	expectRefusals("gateway old")

	t.Log("a rollback after the first use")
	restart(t, bin.current, gateway)
	eventually(t, func() error { return n1.do(set("PER path.1")...).Error() }) // a member remembers an old gateway for a moment
	awaitApplied(t, nodes)
	stop(t, syscall.SIGKILL, n2)
	checkCannotStart(t, bin.released, n2, "this directory needs feature level 9: upgrade this node")
}
