package admin

import (
	"log/slog"
	"strings"
	"testing"
)

const fivePerHour = `{"limit": 5, "window": "1h"}`

func TestOverrideByAPIKey(t *testing.T) {
	s, _, _ := recordServer(t)
	const hasKey = "the body has an API key"
	runRecordSteps(t, s, "", []recordStep{
		{"PUT /v1/clients/acme", `{"api_key": ["K1", "K2"]}`, 201, ""},
		{"PUT /v1/policies/acme", `{"limit": 9, "window": "1h", "tier": "other"}`, 201, ""},
		{"GET /admin/policies/K1", "", 404, `client \"acme\" has no override`},
		{"PUT /admin/policies/K1", fivePerHour, 201, `{"name": "client:acme", "limit": 5, "window": "1h", "client": "acme", "version": 3`},
		{"PUT /admin/policies/K2 | If-None-Match: *", fivePerHour, 412, "exists with version 3"},
		{`PUT /admin/policies/K2 | If-Match: "3"`, `{"limit": 6, "window": "1h", "client": "acme", "endpoint": "/a"}`, 200, ""},
		{"GET /admin/policies/K1", "", 200, `"limit": 6, "window": "1h", "client": "acme", "endpoint": "/a"`},
		{"GET /admin/policies/acme", "", 200, `"limit": 6`},

		{"PUT /admin/policies/K1", `{"limit": 0, "client": "K1"}`, 200, `"client": "acme"`},
		{"PUT /admin/policies/K1", `{"limit": 0, "client": "K2"}`, 400, hasKey},
		{"PUT /admin/policies/K1", `{"limit": 0, "name": "client:K2"}`, 400, hasKey},
		{"PUT /admin/policies/K1", `{"limit": 0, "attr": {"api_key": "K1"}}`, 400, hasKey},
		{"PUT /admin/policies/K1", `{"limit": 0, "client": "other"}`, 400, `client must be \"acme\"`},

		{"DELETE /admin/policies/K2", "", 204, ""},
		{"DELETE /admin/policies/K1", "", 404, `client \"acme\" has no override`},
		{"GET /v1/policies/acme", "", 200, `"limit": 9`},

		{"PUT /v1/policies/client:acme", `{"limit": 9, "window": "1h", "client": "other"}`, 201, ""},
		{"PUT /admin/policies/K1", fivePerHour, 409, `the policy \"client:acme\" is not for the client \"acme\" alone`},
		{"GET /admin/policies/K1", "", 409, ""},
		{"DELETE /admin/policies/K1", "", 409, ""},
		{"PUT /admin/policies/acme", fivePerHour, 200, `"client": "acme"`},
	})
}

func TestOverrideWithOddKeysAndNames(t *testing.T) {
	s, _, _ := recordServer(t)
	longName, longKey := strings.Repeat("n", 500), "K1"+strings.Repeat("k", 3000)
	runRecordSteps(t, s, "", []recordStep{
		{"PUT /v1/clients/" + longName, `{"api_key": ["` + longKey + `", "K2/+ (x)=", "demo"]}`, 201, ""},
		{"PUT /admin/policies/" + longKey, fivePerHour, 201, `"client": "` + longName},
		{"PUT /admin/policies/K2%2F+%20(x)=", fivePerHour, 200, `"client": "` + longName},
		{"PUT /admin/policies/K2%2F+%20(x)=", `{"limit": 0, "name": "K2/+ (x)="}`, 400, "the body has an API key"},
		{"PUT /admin/policies/K2/x", fivePerHour, 404, "as %2F"},
		{"PUT /admin/policies/K2//x", fivePerHour, 404, "as %2F"},
		{"GET /admin/policies//K2", "", 404, "as %2F"},
		{"GET /admin/policies/demo", "", 200, `"client": "` + longName},
		{"GET /admin/policies/" + longName, "", 200, `"client": "` + longName},
		{"PUT /admin/policies/demo%20user", fivePerHour, 201, `"client": "demo user"`},

		// The name of a record stays a name.
		{"PUT /v1/clients/globex", `{}`, 201, ""},
		{"PUT /v1/clients/other", `{"api_key": "globex"}`, 201, ""},
		{"PUT /admin/policies/globex", fivePerHour, 201, `"client": "globex"`},
	})
}

func TestOverrideByAPIKeyNeedsRights(t *testing.T) {
	s, _, _ := recordServer(t)
	runRecordSteps(t, s, "", []recordStep{
		{"PUT /v1/clients/acme", `{"api_key": "K1"}`, 201, ""},
		{"PUT /v1/clients/team:a", `{"api_key": "K2"}`, 201, ""},
	})
	const unseen = "the key patterns of this user do not allow"
	runRecordSteps(t, s, "team", []recordStep{
		{"PUT /admin/policies/K1", fivePerHour, 403, unseen},
		{"GET /admin/policies/K1", "", 403, unseen},
		{"DELETE /admin/policies/K1", "", 403, unseen},
		{"PUT /admin/policies/K2", fivePerHour, 201, `"client": "team:a"`},
		{"PUT /admin/policies/acme", fivePerHour, 201, ""},
	})
	runRecordSteps(t, s, "reader", []recordStep{
		{"GET /admin/policies/K2", "", 200, `"client": "team:a"`},
		{"PUT /admin/policies/K2", fivePerHour, 403, ""},
	})
}

func TestOverrideWithoutRecordWarns(t *testing.T) {
	s, _, _ := recordServer(t)
	const key = "sk_test_51Hx"
	runRecordSteps(t, s, "", []recordStep{
		{"PUT /admin/policies/" + key, fivePerHour, 201, "rlserver clients set NAME --add-key-file -"},
		{"PUT /v1/clients/acme", `{"api_key": "` + key + `"}`, 201, ""},
		{"PUT /admin/policies/" + key, fivePerHour, 201, "an older policy has this API key in its name"},
		{"DELETE /admin/policies/" + key, "", 204, ""},
		{"GET /v1/policies/client:acme", "", 404, ""},
		{"DELETE /admin/policies/" + key, "", 204, ""},
		{"GET /v1/policies", "", 200, "{\"policies\": [\n]}"},

		{"PUT /admin/policies/acme", fivePerHour, 201, `"version": 4}`},
		{"PUT /admin/policies/192.0.2.1", fivePerHour, 201, `"version": 5}`},
		{"PUT /admin/policies/ada", `{"limit": 5, "window": "1h", "client": "ada"}`, 201, `"version": 6}`},
		{"PUT /v1/policies/plain", `{"limit": 5, "window": "1h", "scope": "other"}`, 201, `"version": 7}`},
	})
}

func TestOverrideFindsAKeyThatTheNodeHasNotSeenYet(t *testing.T) {
	var log syncBuffer
	fake := newFakePolicies()
	cfg := config(newFakeNode())
	cfg.Ops.Log = slog.New(slog.NewTextHandler(&log, nil))
	cfg.Ops.Policies, cfg.Ops.Records = fake, fake
	s, behind := New(cfg), fake.view
	runRecordSteps(t, s, "", []recordStep{{"PUT /v1/clients/acme", `{"api_key": "K1"}`, 201, ""}})
	for _, step := range []recordStep{
		{"PUT /admin/policies/K1", `{"limit": -1}`, 400, "limit"},
		{"PUT /admin/policies/K1", fivePerHour, 201, "acme"},
		{"DELETE /admin/policies/K1", "", 204, ""},
	} {
		fake.view, fake.clusterView = behind, fake.view
		runRecordSteps(t, s, "", []recordStep{step})
	}
	if got := log.String(); strings.Contains(got, "sk_live") || strings.Count(got, "policy=client:acme") != 3 {
		t.Errorf("the log must name the client of each change, and never its key:\n%s", got)
	}
}
