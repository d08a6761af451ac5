package client

import (
	"slices"
	"testing"
)

func keyOf(t *testing.T, request Request) *decisionKey {
	t.Helper()
	q, err := requestKey(request)
	if err != nil {
		t.Fatal(err)
	}
	return &q
}

func cached(p Policy) *cachedPolicy {
	return newCachedPolicy(&p)
}

func TestMatchesAsSent(t *testing.T) {
	plan := func(value string) []Attr { return []Attr{{"plan", value}} }
	for _, c := range []struct {
		policy  Policy
		request Request
		want    bool
	}{
		{Policy{Per: "-"}, Request{APIKey: "k"}, true},
		{Policy{Tier: "pro"}, Request{}, false},
		{Policy{Tier: "pro"}, Request{Tier: "free"}, false},
		{Policy{Tier: "p*"}, Request{Tier: "pro"}, false},
		{Policy{Tiers: []string{"free", "pro"}}, Request{Tier: "pro"}, true},
		{Policy{Tiers: slices.Repeat([]string{"pro"}, maxKeptValues+1)}, Request{Tier: "pro"}, false},
		{Policy{Client: "10.0.0.0/8"}, Request{Client: "10.0.0.1"}, true},
		{Policy{Client: "acme"}, Request{Client: "10.0.0.1", APIKey: "k"}, false},
		{Policy{Client: "acme"}, Request{Client: "acme", APIKey: "k"}, true},
		{Policy{Attrs: plan("*")}, Request{}, false},
		{Policy{Attrs: plan("trial*")}, Request{Attrs: plan("trial/7")}, true},
		{Policy{Attrs: plan("ab*ba")}, Request{Attrs: plan("aba")}, false},
		{Policy{Attrs: plan("paid")}, Request{Attrs: []Attr{{"a", "paid"}, {"plan", "trial"}}}, false},
		{Policy{Attrs: []Attr{{"host", "?.*"}, {"address", "::/0"}}}, Request{Address: "::1"}, true},
		{Policy{Per: "client,plan"}, Request{Address: "::1"}, false},
		{Policy{Per: "address,plan"}, Request{Address: "::1", Attrs: plan("")}, true},
		{Policy{Per: "user,ip"}, Request{Address: "::1"}, true},
		{Policy{Per: "ip"}, Request{}, false},
		{Policy{Attrs: []Attr{{"ip", "10.0.0.1"}}}, Request{Address: "10.0.0.1"}, false},
		{Policy{Per: "tier"}, Request{}, false},
		{Policy{Per: "user,ip"}, Request{Address: "::1"}, true},
		{Policy{Per: "ip"}, Request{}, false},
	} {
		if got := cached(c.policy).matchesAsSent(keyOf(t, c.request)); got != c.want {
			t.Errorf("%.300v for %+v: %t", c.policy, c.request, got)
		}
	}
}

func TestPersonalPolicies(t *testing.T) {
	wide, free := cached(Policy{Name: "wide"}), cached(Policy{Name: "free", Tier: "free"})
	pro, renamed := cached(Policy{Name: "pro", Tier: "pro"}), cached(Policy{Name: "renamed", Tier: "free"})
	both := cached(Policy{Name: "both", Tiers: []string{"free", "pro"}})
	logins := cached(Policy{Name: "logins", Scope: "logins", OnError: Closed})
	strict := cached(Policy{Name: "strict", OnError: Closed})
	ada, bob := keyOf(t, Request{Client: "ada", Tier: "free"}), keyOf(t, Request{Client: "bob", Tier: "free"})
	for name, c := range map[string]struct {
		forBob           *cachedPolicy
		forAda           []*cachedPolicy
		wantAda, wantBob *cachedPolicy
	}{
		"a plan":                      {free, []*cachedPolicy{pro}, pro, free},
		"a plan that has ended":       {free, []*cachedPolicy{pro, free}, free, free},
		"a hidden policy":             {free, []*cachedPolicy{wide}, wide, free},
		"one that a list hides":       {free, []*cachedPolicy{both}, both, free},
		"a new policy for the tier":   {free, []*cachedPolicy{renamed}, renamed, renamed},
		"a more specific policy":      {wide, []*cachedPolicy{free}, free, free},
		"Closed in another scope":     {logins, []*cachedPolicy{pro}, logins, logins},
		"Closed that a plan replaces": {strict, []*cachedPolicy{pro}, pro, strict},
	} {
		r := newPolicyCache()
		r.record(bob, c.forBob, 0)
		for _, policy := range c.forAda {
			r.record(ada, policy, 0)
		}
		if forAda, forBob := r.lookup(ada, 0), r.lookup(bob, 0); forAda != c.wantAda || forBob != c.wantBob {
			t.Errorf("%s: ada gets %q and bob %q", name, forAda.name, forBob.name)
		}
	}

	r := newPolicyCache()
	r.record(bob, free, 0)
	r.record(ada, wide, closedPrecedence)
	if got := r.lookup(bob, closedPrecedence); got != wide {
		t.Errorf("%q stays, although it no longer decides", got.name)
	}
}

// Each pair decides the same request in turn. The fallback then applies one of them.
func TestPoliciesThatApplyTogether(t *testing.T) {
	five, many := PerMinute(5), PerMinute(500)
	login := Policy{Limit: five, Endpoint: "POST /login"}
	closed := Policy{Limit: many, Endpoint: "POST /login", OnError: Closed}
	for name, c := range map[string]struct {
		first, second Policy
		firstStays    bool
	}{
		"the same kind":             {Policy{Limit: five}, Policy{Limit: many}, false},
		"the scope default":         {Policy{Limit: five}, Policy{Limit: many, Per: "client", Scope: "default"}, false},
		"another Per":               {Policy{Limit: five}, Policy{Limit: many, Per: "-"}, true},
		"another Cost":              {Policy{Limit: five}, Policy{Limit: many, Cost: "tokens"}, true},
		"a quota":                   {Policy{Limit: five}, Policy{Limit: Limit{Units: 100}, Months: 1}, true},
		"a tighter one":             {Policy{Limit: many, Per: "-"}, Policy{Limit: five}, false},
		"one that is Open":          {Policy{Limit: five, OnError: Open}, Policy{Limit: many, Per: "-"}, false},
		"a higher priority":         {login, Policy{Limit: many, Per: "-", Priority: 1}, false},
		"a named scope":             {Policy{Limit: five, Scope: "a"}, Policy{Limit: many, Per: "-", Scope: "a"}, false},
		"a plan beside an endpoint": {login, Policy{Limit: many, Tier: "pro"}, true},
		"a client's own limit":      {login, Policy{Limit: many, Client: "ada"}, true},
		"a plan beside Closed":      {closed, Policy{Limit: five, Tier: "pro"}, true},
		"a plan for the endpoint":   {closed, Policy{Limit: many, Tier: "pro", Endpoint: "POST /login"}, false},
		"a plan's quota":            {Policy{Limit: five}, Policy{Limit: Limit{Units: 100}, Months: 1, Tier: "pro"}, false},
	} {
		c.first.Name, c.second.Name = "first", "second"
		r, q := newPolicyCache(), keyOf(t, Request{Client: "ada", Endpoint: "POST /login"})
		r.record(q, cached(c.first), 0)
		r.record(q, cached(c.second), 1)
		if got := r.lookup(q, 2).name; (got == "first") != c.firstStays {
			t.Errorf("%s: the fallback applies the %s", name, got)
		}
	}
}

func TestSharedLocalBucket(t *testing.T) {
	q := keyOf(t, Request{Client: "ada"})
	if cached(Policy{Name: "a"}).bucketKey(q) != cached(Policy{Name: "b", Bucket: "a"}).bucketKey(q) {
		t.Error("a policy does not join the bucket that it names")
	}
	byIP := cached(Policy{Name: "a", Per: "ip"})
	ada, bob := Request{Client: "ada", Address: "2001:db8::1"}, Request{Client: "bob", Address: "2001:db8::2"}
	if byIP.bucketKey(keyOf(t, ada)) != byIP.bucketKey(keyOf(t, bob)) {
		t.Error("PER ip does not count by the address")
	}
}

func TestKnownPolicyDoesNotAllocate(t *testing.T) {
	r := newPolicyCache()
	policy := cached(Policy{Name: "free", Tier: "free", Attrs: []Attr{{"region", "e*"}}, Per: "client,region"})
	q := keyOf(t, Request{Client: "ada", Tier: "free", Attrs: []Attr{{"region", "eu"}}})
	if allocs := testing.AllocsPerRun(10, func() { r.record(q, policy, 0) }); allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
