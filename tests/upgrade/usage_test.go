package upgrade_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// testUsage checks that an owner of an older release answers RL.USAGE, and that a list fails and names it.
func testUsage(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 3)
	launch(t, bin.current, nodes[0])
	launch(t, bin.released, nodes[1:]...)
	awaitReady(t, nodes...)
	settle(t, nodes)
	n := nodes[0]
	n.retry(t, strings.Fields("RL.POLICY.SET p LIMIT 10 WINDOW 366d")...)
	for i := range 20 {
		must(t, n.do("RL.CHECK", fmt.Sprint("c", i), "COST", "8").Error())
	}
	n.retry(t, strings.Fields("RL.POLICY.SET p LIMIT 5 WINDOW 366d")...)
	for i := range 20 {
		rows, err := n.retry(t, "RL.USAGE", fmt.Sprint("c", i)).ToArray()
		must(t, err)
		row, err := rows[0].ToAny()
		must(t, err)
		must(t, matches(fmt.Sprint(row), "limit:5 policy:p remaining:0 .* used:8"))
	}
	must(t, matches(n.http(t, http.MethodGet, "/v1/usage/p", ""), "^503 .* node n[23]: it runs a release that cannot list usage"))
}

// testPrevious checks that no previous window of an older owner passes for unused, and that explain
// names the members without recent denials.
func testPrevious(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 3)
	launch(t, bin.current, nodes[0])
	launch(t, bin.released, nodes[1:]...)
	awaitReady(t, nodes...)
	settle(t, nodes)
	n := nodes[0]
	n.retry(t, strings.Fields("RL.POLICY.SET p LIMIT 10 WINDOW 1d ALGO fixed-window")...)
	var replies []error
	for i := range 20 {
		replies = append(replies, n.do("RL.USAGE", fmt.Sprint("c", i), "PREVIOUS").Error())
		must(t, matches(n.http(t, http.MethodGet, fmt.Sprint("/v1/explain?client=c", i), ""), "10 of 10"))
	}
	must(t, matches(fmt.Sprint(replies), "keeps no previous windows; upgrade all nodes"))
	must(t, matches(n.http(t, http.MethodGet, "/v1/explain?client=c0", ""), "Recent denials are missing from n2.* n3"))
	list := n.http(t, http.MethodGet, "/v1/usage/p/previous", "")
	must(t, matches(list, "^503 .* node n[23]: it runs a release that cannot list previous windows"))
}
