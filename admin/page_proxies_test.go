package admin

import (
	"fmt"
	"strings"
	"testing"
)

func TestPageShowsProxies(t *testing.T) {
	node := newFakeNode()
	url := serve(t, config(node))
	expect := func(present bool, parts ...string) {
		t.Helper()
		body, _ := get(t, url+"/")
		for _, part := range parts {
			if strings.Contains(body, part) != present {
				t.Errorf("the page contains %q: %v", part, !present)
			}
		}
	}
	expect(true, `envoy-grpc</th><td class="number">`+formatCount(uint64(1230)), `"status">429: 30<`, `"status bad">500: 2<`,
		`"descriptors">`+formatCount(uint64(1225))+`</td><td class="number" data-label="denied">30<`, "(no rule)")

	node.set(func(n *fakeNode) {
		for i := range topShown {
			n.snapshot.Proxies.Envoy = append(n.snapshot.Proxies.Envoy, EnvoyCount{"edge", fmt.Sprint("<b>", i), "allowed", 10})
		}
	})
	expect(true, "&lt;b&gt;0", "and 2 more")
	expect(false, "(no rule)")

	node.set(func(n *fakeNode) { n.snapshot.Proxies = Proxies{} })
	expect(false, "HTTP and gRPC", "Envoy rules")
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
