package upgrade_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/rueidis"
)

// callerPolicies returns RL.POLICY.SET commands for the policy "new" that need feature level 6.
func callerPolicies() (all []string) {
	for _, words := range []string{
		"TIER new TIER newer",
		"CLIENT new CLIENT newer",
		"ENDPOINT /new ENDPOINT /newer",
		"ATTR address 192.0.2.0/24 ATTR address 198.51.100.0/24",
		"TIER new PER address PREFIX4 24",
		"TIER new PER address PREFIX6 48",
		"ENDPOINT /login*",
	} {
		all = append(all, "RL.POLICY.SET new LIMIT 5 WINDOW 1m "+words)
	}
	return append(all, "RL.POLICY.SET new TIER new EXEMPT")
}

// checkCallersRefused checks that n refuses the policies of feature level 6 and changes nothing. Each
// error must name old, the outdated node or gateway.
func checkCallersRefused(t *testing.T, n *node, old string) {
	t.Helper()
	level := n.status(t)["feature_level_used"]
	checkRefused(t, n, old, callerPolicies()...)
	const file = "policies: [{name: plain, tier: new, limit: 5, window: 1m}, {name: new, tier: [a, b], limit: 0}]"
	must(t, matches(n.http(t, http.MethodPut, "/v1/policies?keep=true", file), "^400 .*"+old+tooOld))
	for _, name := range []string{"new", "plain"} {
		if reply := n.do("RL.POLICY.GET", name); !rueidis.IsRedisNil(reply.Error()) {
			t.Errorf("%s has the policy %s: %s", n.name, name, reply.String())
		}
	}
	awaitStatus(t, n, "feature_level_used", level)
}

// checkRangeAccepted checks that the upgraded node n accepts a range without a new feature level, and
// applies it even if a bucket's owner is old.
func checkRangeAccepted(t *testing.T, n *node, all []*node) {
	t.Helper()
	level := n.status(t)["feature_level_used"]
	name := "range-" + n.name
	n.retry(t, strings.Fields(fmt.Sprintf("RL.POLICY.SET %[1]s LIMIT 5 WINDOW %s ATTR %[1]s 203.0.113.0/24", name, window))...)
	for _, other := range all {
		other.retry(t, "RL.POLICY.GET", name)
	}
	for client := range 12 { // enough for every node to own some
		request := "RL.CHECK " + strconv.Itoa(client) + " ATTR " + name + " 203.0.113.7"
		exchange{request, `1 5 4 0 \d+ ` + name}.check(t, n)
	}
	awaitStatus(t, n, "feature_level_used", level)
}
