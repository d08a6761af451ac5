package client_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/rlserver/rlserver/client"
)

func TestOverage(t *testing.T) {
	t.Parallel()
	pro, scale := quota("pro", 100), quota("scale", 100)
	pro.Overage, scale.Overage = 50, client.UnlimitedOverage
	pro.Endpoint, scale.Endpoint = "/chat", "/chat"
	perKey := client.Policy{Name: "key", Scope: "key", Per: "api_key", Limit: pro.Limit, Months: 12}
	s, c := withPolicies(t, nil, pro, scale, perKey)
	ctx := t.Context()
	for _, want := range []client.Policy{pro, scale} {
		if got, _, err := c.Policy(ctx, want.Name); got.Overage != want.Overage {
			t.Errorf("Policy: %+v, %v", got, err)
		}
		learn(t, c, client.Request{Client: "bob", Tier: want.Tier, Endpoint: "/chat"}, want.Name)
	}
	setRecord(t, c, client.RecordChange{Name: "acme", Tier: new("pro"), AddKeys: []string{"s3cret"}})
	d, err := c.Check(ctx, client.Request{Client: "acme", Endpoint: "/chat"}, client.Cost(120))
	if !d.Allowed || d.Units != 150 || d.Remaining != 30 {
		t.Errorf("Check: %+v, %v", d, err)
	}

	usage, err := c.AllUsage(ctx, client.Request{Client: "acme"})
	want := []client.PolicyUsage{
		{Policy: "pro", Limit: 100, Used: 120, Over: 20, Overage: 50},
		{Policy: "key", Limit: 100, Remaining: 100, Per: "api_key=sha256:" + client.KeyHash("s3cret")},
	}
	if diff := cmp.Diff(want, usage, cmpopts.IgnoreFields(client.PolicyUsage{}, "Reset", "Start", "End")); diff != "" {
		t.Fatal(diff, err)
	}
	if u := usage[0]; u.Start.UTC().Format("2006-01-02") != pro.Anchor || !u.End.Equal(u.Start.UTC().AddDate(1, 0, 0)) {
		t.Errorf("the window is from %s to %s", u.Start, u.End)
	}

	s.kill(t)
	for _, step := range []struct {
		client, tier string
		cost         int64
		allowed      bool
	}{{"bob", "pro", 150, true}, {"bob", "pro", 1, false}, {"eve", "scale", 1_000_000, true}} {
		d, err := c.Check(ctx, client.Request{Client: step.client, Tier: step.tier, Endpoint: "/chat"}, client.Cost(step.cost))
		if d.Allowed != step.allowed || d.Policy != step.tier || d.Source != client.FellBack {
			t.Errorf("%+v: %+v, %v", step, d, err)
		}
	}
}
