package client_test

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
)

// The reply names the policy that is closest to its limit, which for one client may be a quota.
func TestFallbackKeepsTheTighterPolicy(t *testing.T) {
	t.Parallel()
	s, c := withPolicies(t, nil,
		client.Policy{Name: "login", Limit: client.PerHour(5), Endpoint: "POST /login"},
		client.Policy{Name: "quota", Limit: client.Limit{Units: 100, Window: 30 * 24 * time.Hour}},
	)
	login := func(name string) client.Request { return client.Request{Client: name, Endpoint: "POST /login"} }
	expect(t, c, login("ada"), true, "login")
	learn(t, c, login("ada"), "login")
	if _, err := c.Check(t.Context(), client.Request{Client: "bob"}, client.Cost(90)); err != nil {
		t.Fatal(err)
	}
	learn(t, c, client.Request{Client: "bob"}, "quota")
	expect(t, c, login("bob"), true, "quota")
	s.kill(t)
	for i := range 6 {
		expect(t, c, login("mallory"), i < 5, "login")
	}
}

func TestShortestLeaseOfPoliciesWithoutAScope(t *testing.T) {
	t.Parallel()
	running := func(lease time.Duration) client.Limit {
		return client.Limit{Units: 50, Window: lease, Algorithm: client.Concurrency}
	}
	_, c := withPolicies(t, nil,
		client.Policy{Name: "a", Limit: client.PerHour(2)},
		client.Policy{Name: "b", Limit: running(time.Minute), Per: "-"},
		client.Policy{Name: "c", Limit: running(2 * time.Minute)},
	)
	r, err := c.ReserveCheck(t.Context(), client.Request{Client: "ada"}, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Release(t.Context()) }()
	if lease, ok := r.ShortestLease(t.Context()); lease != time.Minute || !ok {
		t.Errorf("the lease is %s, %t", lease, ok)
	}
}
