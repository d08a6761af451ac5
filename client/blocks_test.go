package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/client"
)

func TestBlocks(t *testing.T) {
	s := newServer(t)
	c, ctx := newClient(t, client.Options{Addrs: []string{s.addr}, Timeout: 2 * time.Second}), t.Context()
	if _, err := c.SetPolicy(ctx, client.Policy{Name: "forgotten"}); !errors.Is(err, client.ErrInvalid) {
		t.Fatalf("a policy without a limit: %v", err)
	}
	for _, p := range []client.Policy{
		{Name: "mallory", Client: "mallory", Block: true},
		{Name: "trudy", Client: "trudy", Block: true, ExpiresIn: time.Hour},
		{Name: "bob", Client: "bob", Block: true},
		{Name: "logins", Tier: "login", Limit: client.PerMinute(5), Penalty: 15 * time.Minute, Expires: time.Date(2200, 1, 1, 0, 0, 0, 5, time.UTC)},
	} {
		var err error
		if p.Version, err = c.SetPolicy(ctx, p); err != nil {
			t.Fatal(err)
		}
		got, _, err := c.Policy(ctx, p.Name)
		if p.ExpiresIn != 0 && time.Until(got.Expires).Round(time.Hour) == p.ExpiresIn {
			p.Expires, p.ExpiresIn = got.Expires, 0
		}
		if diff := cmp.Diff(p, got); err != nil || diff != "" {
			t.Errorf("%s: %v %s", p.Name, err, diff)
		}
		if version, err := c.SetPolicy(ctx, got); err != nil || version != p.Version {
			t.Errorf("rewriting %s changed it: version %d, %v", p.Name, version, err)
		}
	}
	check := func(name string, cost int64, blocked bool, wait time.Duration) client.Decision {
		t.Helper()
		d, err := c.Check(ctx, client.Request{Client: name}, client.Cost(cost))
		if d.Wait > 0 {
			d.Wait, d.Reset = d.Wait.Round(time.Hour), d.Reset.Round(time.Hour)
		}
		if err != nil || d.Allowed == blocked || d.Wait != wait || d.Reset != wait {
			t.Errorf("%s with cost %d: %+v, %v", name, cost, d, err)
		}
		return d
	}
	for cost := range int64(3) { // the last request uses the cached denial of a lower cost
		check("mallory", cost, true, client.Never)
		check("trudy", cost, true, time.Hour)
	}

	// An outage keeps the blocks that the client has seen, but not one that was lifted.
	check("bob", 0, true, client.Never)
	if _, err := c.DeletePolicy(ctx, "bob"); err != nil {
		t.Fatal(err)
	}
	check("bob", 0, false, 0)
	s.kill(t)
	for _, d := range []client.Decision{check("mallory", 0, true, client.Never), check("trudy", 0, true, time.Hour), check("bob", 0, false, 0)} {
		if d.Source != client.FellBack {
			t.Errorf("not a fallback: %+v", d)
		}
	}
}
