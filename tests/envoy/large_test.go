package envoy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/tests/harness"
)

// testLargeRequests checks that large requests are decided like small ones. Their many buckets
// belong to all nodes.
func testLargeRequests(t *testing.T, servers ...*harness.Server) {
	t.Helper()
	const rules = `
descriptors:
  - {key: path, rate_limit: {unit: day, requests_per_unit: 1000}}
  - {key: blocked, rate_limit: {unit: day}}`
	paths := func(count, length int) string {
		var text strings.Builder
		for i := range count {
			fmt.Fprintf(&text, `{"entries": [{"key": "path", "value": "/%d/%s"}]},`, i, strings.Repeat("x", length))
		}
		return text.String()
	}
	prefixes := install(t, servers,
		testCase{Config: "domain: large" + rules},
		testCase{Config: "domain: large\ncharge: allowed" + rules})
	for i, descriptors := range []string{paths(2, 33_000), paths(8, 520_000), paths(1000, 450), paths(40, 1)} {
		for _, s := range servers {
			for name, send := range map[string]transport{"gRPC": overGRPC(t, s), "JSON": overJSON(t, s)} {
				for key, want := range map[string]int{"other": http.StatusOK, "blocked": http.StatusTooManyRequests} {
					request := fmt.Appendf(nil, `{"domain": "%slarge", "descriptors": [%s {"entries": [{"key": %q}]}]}`,
						prefixes[i%2], descriptors, key)
					status, response := send(t, request)
					if status != want || !strings.Contains(string(response), "currentLimit") {
						t.Errorf("%d bytes over %s: got %d %.200s, want %d with statuses", len(request), name, status, response, want)
					}
				}
			}
		}
	}
}
