package envoy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestHeadersIncludeTheOverage(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.BalancedNodes(t, clusterFlags(t)...)[0]
		apply(t, n.Server, servertest.WriteFile(t, "domain.yaml", "domain: api\npolicies: true\n"))
		for overage, units := range map[string]int64{"500": 1500, "unlimited": 1_000_000_000_000} {
			name := "plan-" + overage
			n.Do(t, fmt.Sprintf("RL.CLIENT.SET %s APIKEY %[1]s", name))
			n.Do(t, fmt.Sprintf("RL.POLICY.SET %s CLIENT %[1]s LIMIT 1000 OVERAGE %s WINDOW 1mo ALGO fixed-window", name, overage))
			harness.WaitPolicy(t, []*harness.Node{n}, name)
			n.Do(t, "RL.CHECK "+name+" COST 1199")

			url := "http://" + n.HTTPAddr + "/v1/forward-auth?client=text:" + name
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Close, req.Header = true, http.Header{"X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}}
			reply, err := servertest.HTTPClient(t).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			reply.Body.Close()
			h := reply.Header
			if h.Get("X-Ratelimit-Limit") != fmt.Sprint(units) || h.Get("X-Ratelimit-Remaining") != fmt.Sprint(units-1200) ||
				!strings.Contains(h.Get("Ratelimit-Policy"), fmt.Sprintf(";q=%d;", units)) {
				t.Errorf("forward-auth with %s: %s %v", overage, reply.Status, h)
			}

			call := fmt.Appendf(nil, `{"domain": "api", "descriptors": [{"entries": [{"key": "api_key", "value": %q}]}]}`, name)
			if _, body := overJSON(t, n.Server)(t, call); !strings.Contains(string(body), fmt.Sprintf(";a=%d;", units-1201)) {
				t.Errorf("Envoy with %s: %s", overage, body)
			}
		}
	})
}
