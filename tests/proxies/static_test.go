package proxies_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFirstPoliciesAndStaticFiles enforces the policy file of rlserver init as the page "Deploy to production" does.
func TestFirstPoliciesAndStaticFiles(t *testing.T) {
	t.Parallel()
	servertest.Need(t, caddy().probe...)
	shadows, err := os.ReadFile(string(newDeployment(t)) + "/operator/policies.yaml")
	if err != nil {
		t.Fatal(err)
	}
	enforced := regexp.MustCompile(`(?m)^.*mode: shadow.*\n`).ReplaceAllString(string(shadows), "")
	node := harness.StartServer(t, harness.ProxyFlags()...)
	// In the longer window, no unit returns during the test.
	apply(t, node, "policies", servertest.WriteFile(t, "limits.yaml", strings.ReplaceAll(enforced, "window: 1m", "window: 23h")))
	s := caddy().start(t, node.HTTPAddr)
	visit := func(line string) request { return request{line: line, from: "127.0.1.1"} }

	const views = 3
	for range views {
		expectStatus(t, s, visit("GET /"), http.StatusOK)
		for i := range 20 {
			expectStatus(t, s, visit(fmt.Sprintf("GET /static/img/%d.png", i)), http.StatusOK)
			expectStatus(t, s, visit(fmt.Sprintf("GET /assets/%d.js?v=7", i)), http.StatusOK)
		}
	}
	for range 100 - views {
		expectStatus(t, s, visit("GET /api"), http.StatusOK)
	}
	for _, line := range []string{
		"GET /api", "GET /api/x.css", "GET /api?/static/x.css", "GET /api/static/x.css", "POST /static/x.css", "GET /staticx",
		"GET /static/../api", "GET /api/../static/x.css", "GET /static/%2e%2e/api", "GET /static/..%2Fapi", "GET /static/..;/api",
		`GET /static/..\api`, "GET /favicon.ico/api",
	} {
		if s.send(t, visit(line)).passed() {
			t.Errorf("%s has avoided the limit", line)
		}
	}
	// A front controller answers a missing file, so these paths need a limit too.
	expectLimits(t, s, expectStatus(t, s, visit("GET /static/missing?route=search"), http.StatusOK), "static", "2000")
}
