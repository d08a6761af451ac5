package client_test

import (
	"net/http"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
)

func TestFallbackKnowsOtherSpellings(t *testing.T) {
	t.Parallel()
	s, c := withPolicies(t, nil,
		client.Policy{Name: "anonymous", Limit: yearly(100)},
		client.Policy{Name: "pro", Tier: "pro", Limit: yearly(100), OnError: client.Closed},
		client.Policy{Name: "unpaid", Client: "eve", Block: true},
		client.Policy{Name: "login", Endpoint: "POST /login", Limit: yearly(100), OnError: client.Closed},
		client.Policy{Name: "admin", Endpoint: "POST /admin/**", Block: true},
	)
	setRecord(t, c, client.RecordChange{Name: "acme", Tier: new("pro"), AddKeys: []string{"s3cret"}})
	setRecord(t, c, client.RecordChange{Name: "eve", AddKeys: []string{"eves-key"}})
	const visitor = "192.0.2.1"
	learn(t, c, keyed(visitor, ""), "anonymous")
	learn(t, c, keyed(visitor, "Token s3cret"), "pro")
	learn(t, c, keyed(visitor, "Token s3cret"), "pro")
	learn(t, c, from(visitor, "POST /login"), "login")
	expect(t, c, keyed(visitor, "eves-key"), false, "unpaid")
	expect(t, c, from(visitor, "POST /admin/../x"), false, "admin")
	s.kill(t)

	for _, value := range []string{"s3cret", "token s3cret x", "Bearer s3cret\xa0"} {
		expect(t, c, keyed(visitor, value), false, "pro")
	}
	expect(t, c, keyed(visitor, "Token eves-key"), false, "unpaid")
	expect(t, c, keyed(visitor, "Token invented"), true, "anonymous")
	for _, target := range []string{"/login%0A", "/a/../LOGIN%20", "/login#a"} {
		expect(t, c, from(visitor, "POST "+target), false, "login")
	}
	expect(t, c, from(visitor, "POST /x"), true, "")
}

// http.ServeMux cleans paths, but the handler may have another router.
func TestDefaultRuleTriesThePathAsSent(t *testing.T) {
	t.Parallel()
	_, c := withPolicies(t, nil, client.Policy{Name: "graphql", Endpoint: "POST /graphql/**", Block: true})
	for target, want := range map[string]int{
		"/graphql/../x":               http.StatusTooManyRequests,
		"/graphql/%2e%2e/x":           http.StatusBadRequest,
		"/graphql//../../x":           http.StatusBadRequest,
		"/graphql/../x/%2e":           http.StatusBadRequest,
		"/graphql/%2e%2e/../../other": http.StatusBadRequest,
		"/a/../x":                     http.StatusOK,
	} {
		if got := visit(c, httplimit.Rule{}, "", "POST", target).StatusCode; got != want {
			t.Errorf("%s: got %d, want %d", target, got, want)
		}
	}
}
