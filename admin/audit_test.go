package admin

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
)

func TestEveryChangeIsLogged(t *testing.T) {
	const (
		secret = "sk_live_4eC39HqLyj"
		made   = `msg="a change was made through the admin server" action=`
		failed = `msg="a change through the admin server failed" action=`
		ada    = ` user=ada addr=127.0.0.1:5000 `
		quota  = `{"name": "q", "limit": 5, "window": "1d", "algo": "fixed-window"}`
	)
	var log syncBuffer
	fake := newFakePolicies()
	cfg := config(newFakeNode())
	cfg.Ops.Log = slog.New(slog.NewTextHandler(&log, nil))
	cfg.Ops.Policies, cfg.Ops.Records = fake, fake
	s := New(cfg)
	expect := func(request, body, want string) {
		t.Helper()
		before := len(log.String())
		login := " | Authorization: Basic YWRhOng= | Content-Type: application/json" // ada:x
		call(s, strings.ReplaceAll(request, "KEY", secret)+login, strings.ReplaceAll(body, "KEY", secret))
		got := log.String()[before:]
		once := strings.Count(got, "\n") == 1 && strings.HasSuffix(got, want+" audit=true\n")
		if want == "" && got != "" || want != "" && !once {
			t.Errorf("%s\n got %s\nwant %s", request, got, want)
		}
	}
	for _, step := range [][3]string{
		{"PUT /v1/policies/a", `{"limit": 0, "attr": {"token": "KEY"}}`, made + `"set policy"` + ada + "policy=a"},
		// This route has no dry run.
		{"PUT /v1/policies/a?dry_run=true", `{"limit": 0, "tier": "t"}`, made + `"set policy"` + ada + "policy=a"},
		{"PUT /v1/policies/a", `{"limit": "KEY"}`, failed + `"set policy"` + ada + `policy=a err="the request is invalid"`},
		{"PUT /admin/policies/b", `{"limit": 0}`, made + `"set policy"` + ada + "policy=client:b"},
		{"DELETE /admin/policies/b", "", made + `"delete policy"` + ada + "policy=client:b"},
		{"GET /v1/policies", "", ""},
		{"PUT /v1/policies?dry_run=true", `{"policies": []}`, ""},
		{"PUT /v1/policies?dry_run=true", `nonsense`, ""},
		{"PUT /v1/policies", `{"policies": [` + quota + `]}`, made + `"apply policies"` + ada + "changes=2 added=q deleted=a"},
		{"PUT /v1/envoy?dry_run=true", "domain: edge", ""},
		{"PUT /v1/envoy", "domain: edge", made + `"apply domains"` + ada + "changes=1 added=edge"},
		{"PUT /v1/clients/a%20b", `{"api_key": "KEY"}`, made + `"set client"` + ada + `client="a b"`},
		{"PATCH /v1/clients/acme", `{}`, made + `"change client"` + ada + "client=acme"},
		{"PATCH /v1/clients/acme", `{"api_key": "KEY"}`, failed + `"change client"` + ada + `client=acme err="the request is invalid"`},
		{"DELETE /v1/clients/KEY", "", failed + `"delete client"` + ada + `err="` + ops.ErrNoRecord.Error() + `"`},
		{"DELETE /v1/clients/acme", "", made + `"delete client"` + ada + "client=acme"},
		{"PATCH /v1/clients?dry_run=true", `[{"name": "x"}]`, ""},
		{
			"PATCH /v1/clients", `[{"name": "y", "delete": true}` + strings.Repeat(`, {"name": "x"}`, 22) + "]",
			made + `"change clients"` + ada + `changes=23 changed="` + strings.Repeat("x, ", 19) + `x and 2 more" deleted=y`,
		},
		{"PUT /v1/clients/x/grants/q", `{"units": 5}`, made + "grant" + ada + "client=x bucket=q units=5"},
		{"POST /v1/grant", `{"client": "x", "policy": "q", "units": 7}`, made + "grant" + ada + "client=x bucket=q units=7"},
	} {
		expect(step[0], step[1], step[2])
	}
	fake.err = policy.ErrOutcomeUnknown
	expect("DELETE /v1/policies/q", "", failed+`"delete policy"`+ada+`policy=q err="`+fake.err.Error()+`"`)
	if strings.Contains(log.String(), secret) {
		t.Errorf("the log has an API key:\n%s", &log)
	}
}
