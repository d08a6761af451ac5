package upgrade_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// quotaWords returns the words of a quota whose window ends far from the test.
func quotaWords() string {
	return "LIMIT 10 WINDOW 1y ALGO fixed-window ANCHOR " + time.Now().AddDate(0, -6, 0).Format("2006-01") + "-15"
}

// recordChange is a command that needs feature level 6, and the one that undoes it.
type recordChange struct{ do, undo string }

// checkedDomain needs feature level 6.
const checkedDomain = "domain: checked\npolicies: true\n"

func recordChanges() []recordChange {
	return []recordChange{
		{"RL.CLIENT.SET acme TIER free APIKEY secret", "RL.CLIENT.DEL acme"},
		{"RL.GRANT acme 5 POLICY quota", "RL.GRANT acme 0 POLICY quota"},
		{"RL.POLICY.SET shared TIER new BUCKET both " + quotaWords(), "RL.POLICY.DEL shared"},
	}
}

// checkRecordsRefused checks that the nodes refuse records, grants, BUCKET and domains with policies, and name
// old as the reason.
func checkRecordsRefused(t *testing.T, old string, nodes ...*node) {
	t.Helper()
	checkPolicies(t, nodes, changePolicy(t, nodes[0])) // they now know each member's feature level
	for _, n := range nodes {
		level := n.status(t)["feature_level_used"]
		for _, c := range recordChanges() {
			checkRefused(t, n, old, c.do)
		}
		must(t, matches(n.http(t, "PUT", "/v1/clients/acme", `{"tier": "free"}`), "^400 .*"+old+tooOld))
		for _, domain := range []string{checkedDomain, "domain: d\npolicies: false", "domain: d\npolicies:"} {
			must(t, matches(n.http(t, "PUT", "/v1/envoy", domain), "^400 .*"+old+" is too old for policies .Envoy domain"))
		}
		awaitStatus(t, n, "feature_level_used", level)
	}
}

// testRecords upgrades a cluster of 0.2.0, and tries the features of checkRecordsRefused at each stage.
func testRecords(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	secret := gatewaySecret(t)
	nodes := newNodes(t, 2, slices.Concat(secret, bin.flags())...)
	n1, n2 := nodes[0], nodes[1]
	oldGateway := gatewayOf(t, "old", nodes[:1], secret...)
	newGateway := gatewayOf(t, "new", nodes[:1], secret...)

	t.Log("an old member")
	start(t, bin.released, n1)
	start(t, bin.current, n2, newGateway)
	eventually(t, func() error { return matches(n1.status(t)["slots_owned"], "^8192$") })
	n1.retry(t, strings.Fields("RL.POLICY.SET quota TIER free "+quotaWords())...)
	checkRecordsRefused(t, "node n1", n2)
	checkPolicies(t, []*node{newGateway}, policies(t, n2))
	checkUsage(t, n1, n2, newGateway)
	checkRuleBuckets(t, n1, n2)
	must(t, matches(n2.http(t, "GET", "/v1/backup", ""), "^409 .*node n1 is too old for backup and restore"))

	t.Log("an old gateway")
	restart(t, bin.current, n1)
	start(t, bin.released, oldGateway)
	checkRecordsRefused(t, "gateway old", nodes...)

	change := func(command string) {
		if domains, ok := strings.CutPrefix(command, "apply "); ok {
			eventually(t, func() error { return matches(n2.http(t, "PUT", "/v1/envoy", domains), "^200 ") })
		} else {
			n2.retry(t, strings.Fields(command)...)
		}
	}
	for _, c := range append(recordChanges(), recordChange{"apply " + checkedDomain, "apply " + someDomain}) {
		t.Log("an old gateway is refused until", c.undo)
		stop(t, syscall.SIGTERM, oldGateway)
		change(c.do)
		checkPolicies(t, slices.Concat(nodes, []*node{newGateway}), changePolicy(t, n2))
		launch(t, bin.released, oldGateway)
		eventually(t, func() error { return matches(oldGateway.server.Log(), "upgrade this gateway") })
		select {
		case <-oldGateway.server.Ready:
			t.Errorf("an old gateway is ready after %s", c.do)
		default:
		}
		change(c.undo)
		awaitReady(t, oldGateway)
		checkPolicies(t, []*node{oldGateway}, changePolicy(t, n2))
		exchange{"RL.CHECK acme TIER free COST 0", "1 10 10"}.check(t, oldGateway)
	}
}

// checkRuleBuckets checks that both releases count an API key in the same bucket of a domain, and that the
// current node resets it, also if the old one owns it.
func checkRuleBuckets(t *testing.T, old, current *node) {
	t.Helper()
	const domain = "domain: keys\ncharge: allowed\n" +
		"descriptors: [{key: api_key, rate_limit: {unit: year, requests_per_unit: 5, algo: token-bucket}}]"
	eventually(t, func() error { return matches(old.http(t, "PUT", "/v1/envoy", domain), "^200 ") })
	checkPolicies(t, []*node{old, current}, changePolicy(t, old))
	for key := range 12 { // enough for every node to own some
		call := fmt.Sprintf(`{"domain": "keys", "descriptors": [{"entries": [{"key": "api_key", "value": "k%d"}]}]}`, key)
		expect := func(n *node, remaining int64) {
			if d, err := n.askEnvoy(call); err != nil || d.remaining != remaining {
				t.Errorf("key %d on %s: %d remain (%v), want %d", key, n.name, d.remaining, err, remaining)
			}
		}
		expect(old, 4)
		expect(current, 3)
		current.retry(t, "RL.RESET", fmt.Sprint("api_key=k", key), "POLICY", "envoy:keys")
		expect(old, 4)
	}
	var replies string
	for _, slot := range []string{"0", "16383"} { // one of each node
		replies += fmt.Sprint(current.do("RL.RESET", "#"+slot+"-0123456789abcdef", "POLICY", "envoy:keys").Error())
	}
	must(t, matches(replies, "no policy is named")) // the old owner knows no tags
}

// checkUsage checks that APIKEY and RL.USAGE work on the current processes, also for the buckets of the
// old node.
func checkUsage(t *testing.T, old *node, current ...*node) {
	t.Helper()
	for client := range 12 { // enough for every node to own some
		request := fmt.Sprintf("client%d TIER free", client)
		exchange{"RL.CHECK " + request + " COST 3", "1 10 7"}.check(t, old)
		for i, n := range current {
			remaining := 6 - i
			exchange{"RL.CHECK " + request + " APIKEY unknown", fmt.Sprint("1 10 ", remaining)}.check(t, n)
			usage, err := n.retry(t, strings.Fields("RL.USAGE "+request)...).ToAny()
			must(t, err)
			want := fmt.Sprintf(`^\[map\[end_ms:\d+ granted:0 limit:10 over:0 overage:0 policy:quota remaining:%d reset_ms:\d+ start_ms:\d+ used:%d\]\]$`,
				remaining, 10-remaining)
			must(t, matches(fmt.Sprint(usage), want))
		}
	}
	must(t, matches(old.http(t, "GET", "/metrics", ""), `\nrlserver_keys [1-9]`)) // it owns some of the buckets
}
