package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/report/display"
)

func TestPageShowsProxies(t *testing.T) {
	node := newFakeNode()
	url := serve(t, config(node))
	expect := func(present bool, parts ...string) {
		t.Helper()
		body, _ := get(t, url+"/nodes")
		for _, part := range parts {
			if strings.Contains(body, part) != present {
				t.Errorf("the page contains %q: %v", part, !present)
			}
		}
	}
	expect(true, `envoy-grpc</th><td class="number">`+display.Count(uint64(1230)), `"status">429: 30<`, `"status bad">500: 2<`)

	node.set(func(n *fakeNode) { n.snapshot.Proxies = Proxies{} })
	expect(false, "HTTP and gRPC")
}

func TestEnvoyRulesAsLabels(t *testing.T) {
	var counts []EnvoyCount
	for i := range 2 * maxLabelled {
		rule := fmt.Sprintf("%03d", i)
		counts = append(counts, EnvoyCount{"edge", rule, "allowed", 1}, EnvoyCount{"edge", rule, "denied", 1})
	}
	node := newFakeNode()
	node.set(func(n *fakeNode) { n.snapshot.Proxies.Envoy = counts })
	body, _ := get(t, serve(t, config(node))+"/metrics")
	if got := strings.Count(body, "\nrlserver_envoy_answers_total{"); got != 2*maxLabelled {
		t.Errorf("%d series, want two for each of %d rules", got, maxLabelled)
	}
}
