package upgrade_test

import (
	"regexp"
	"slices"
	"syscall"
	"testing"
)

// keysDomain needs feature level 8.
const keysDomain = "domain: edge\npolicies: true\ndescriptor_keys: {api_key: x-api-key}\n"

// testDescriptorKeys tries descriptor_keys at each stage of an upgrade from 0.4.0, and PREFETCH while it is refused.
func testDescriptorKeys(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	secret := gatewaySecret(t)
	nodes := newNodes(t, 2, slices.Concat(secret, bin.flags())...)
	n1, n2 := nodes[0], nodes[1]
	oldGateway := gatewayOf(t, "old", nodes[:1], secret...)
	apply := func(domain, want string) error { return matches(n2.http(t, "PUT", "/v1/envoy", domain), want) }
	checkRefusal := func(old string) {
		t.Helper()
		checkPolicies(t, nodes, changePolicy(t, n2)) // they now know each member's feature level
		for _, domain := range []string{keysDomain, "domain: d\ndescriptor_keys:"} {
			must(t, apply(domain, "^400 .*"+old+" is too old for descriptor_keys .Envoy domain"))
		}
		checkRefused(t, n2, old, "RL.POLICY.SET all LIMIT 100 WINDOW 1s PER - PREFETCH")
		must(t, apply(checkedDomain, "^200 "))
		awaitStatus(t, n2, "feature_level_used", "7")
	}

	t.Log("an old member")
	start(t, bin.released, n1)
	start(t, bin.current, n2)
	settle(t, nodes)
	checkRefusal("node n1")

	t.Log("an old gateway")
	restart(t, bin.current, n1)
	start(t, bin.released, oldGateway)
	checkRefusal("gateway old")

	t.Log("an old gateway is refused until the word is gone")
	stop(t, syscall.SIGTERM, oldGateway)
	eventually(t, func() error { return apply(keysDomain, "^200 ") })
	awaitStatus(t, n1, "feature_level_used", "8")
	launch(t, bin.released, oldGateway)
	eventually(t, func() error { return matches(oldGateway.server.Log(), "upgrade this gateway") })
	restart(t, bin.current, n2)
	must(t, matches(n2.http(t, "GET", "/v1/envoy", ""), "^200 OK"+regexp.QuoteMeta(keysDomain)+"$"))
	eventually(t, func() error { return apply(checkedDomain, "^200 ") })
	awaitReady(t, oldGateway)

	t.Log("a rollback after the first use")
	stop(t, syscall.SIGTERM, n1)
	checkCannotStart(t, bin.released, n1, "this directory needs feature level 8: upgrade this node")
}
