package admin

import (
	"strings"
	"testing"
	"time"
)

func TestTemporaryPolicyAPI(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	cfg := config(newFakeNode())
	cfg.Ops.Policies, cfg.Ops.Now = newFakePolicies(), func() int64 { return now.UnixNano() }
	s := New(cfg)
	for _, step := range []struct {
		request, body string
		status        int
		want          string
		then          time.Duration // advances the clock
	}{
		{"PUT /v1/policies/block", `{"client": "m"}`, 400, "LIMIT and WINDOW must be given", 0},
		{"PUT /v1/policies/block", `{"limit": 0, "expires": "2029-01-01T00:00:00Z"}`, 400, "EXPIRES must be in the future", 0},
		{"PUT /v1/policies/block", `{"limit": 0, "client": "m", "scope": "b", "expires": "1h"}`, 201, `"expires": "2030-01-01T01:00:00Z"`, 0},
		{"PUT /v1/policies", `policies: [{name: quota, limit: 9, window: 1d, scope: q}]`, 200, `"temporary": ["temporary policy block stays until`, 0},
		{"PUT /admin/policies/acme", `{"limit": 100, "window": "1s"}`, 201, `"name": "client:acme"`, 0},
		{"GET /v1/policies?count=1", "", 200, `{"name": "block", "limit": 0, "client": "m"`, time.Hour},
		{"GET /v1/policies?count=1", "", 200, `{"name": "client:acme"`, 0},
		{"GET /v1/policies/block", "", 404, "no policy is named", 0},
	} {
		if w := call(s, step.request, step.body); w.Code != step.status || !strings.Contains(w.Body.String(), step.want) {
			t.Errorf("%s %s: %d %s\nwant %d %s", step.request, step.body, w.Code, w.Body, step.status, step.want)
		}
		now = now.Add(step.then)
	}
}
