package admin

import (
	"net/http"
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

func TestTopNeedsAKnownDomain(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	c.addPolicy(t, policy.Policy{Name: "envoy:policy"})
	domains, _, err := envoyconfig.Parse([]byte("domain: shop"), cfg.Ops.Policies.Bounds())
	if err != nil {
		t.Fatal(err)
	}
	expectPage(t, browse(New(cfg), "", "/v1/top?policy=envoy:shop", ""), http.StatusNotFound, "no policy")
	cfg.Ops.Domains = &fakeDomains{view: new(envoyconfig.Set).Replace(domains, false, 1)}
	s := New(cfg)
	for name, status := range map[string]int{
		"envoy:shop": http.StatusOK, "envoy:policy": http.StatusOK,
		"envoy:typo": http.StatusNotFound, "envoy:": http.StatusNotFound, "shop": http.StatusNotFound,
	} {
		if got := browse(s, "", "/v1/top?policy="+name, ""); got.Code != status {
			t.Errorf("%s: got %d %s, want %d", name, got.Code, got.Body, status)
		}
	}
}
