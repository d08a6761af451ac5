package upgrade_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
)

// testStatus checks that nodes of 0.2.0 and current ones read each other's reports, and that the status
// names the nodes whose health it cannot know.
func testStatus(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	flags := gatewaySecret(t)
	nodes := newNodes(t, 3, flags...)
	gateway := gatewayOf(t, "g1", nodes[2:], flags...)
	launch(t, bin.current, nodes[0], nodes[1])
	launch(t, bin.released, nodes[2])
	awaitReady(t, nodes...)
	settle(t, nodes)
	start(t, bin.current, gateway)
	eventually(t, func() error {
		return errors.Join(
			matches(nodes[0].http(t, http.MethodGet, "/v1/status", ""), `"needs_attention":false.* unknown for n3[.,]`),
			matches(gateway.http(t, http.MethodGet, "/v1/status", ""), `"needs_attention":false.* unknown for n3\.`),
		)
	})
	if page := nodes[0].http(t, http.MethodGet, "/", ""); strings.Contains(page, `id="tile-disk" class="good"`) {
		t.Errorf("the page shows the old node's disk as fine:\n%s", page)
	}
	eventually(t, func() error {
		return matches(nodes[2].http(t, http.MethodGet, "/", ""), "figures from <bdi>g1, n1, n2, n3<")
	})
}
