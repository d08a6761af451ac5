package client_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/client"
)

func TestAllow(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	perHour := client.Limit{Units: 4, Window: time.Hour, Burst: 2}
	rule := client.Decision{Limit: 2, Units: 4, Window: time.Hour}
	with := func(change func(d *client.Decision)) client.Decision {
		d := rule
		change(&d)
		return d
	}
	for _, step := range []struct {
		name    string
		key     string
		limit   client.Limit
		options []client.Option
		want    client.Decision
	}{
		{"zero cost", "a", perHour, []client.Option{client.Cost(0)}, with(func(d *client.Decision) { d.Allowed, d.Remaining = true, 2 })},
		{"a peek", "a", perHour, []client.Option{client.Peek()}, with(func(d *client.Decision) {
			d.Allowed, d.Granted, d.Remaining, d.Reset = true, 1, 1, 15*time.Minute
		})},
		{"first request", "a", perHour, nil, with(func(d *client.Decision) {
			d.Allowed, d.Granted, d.Remaining, d.Reset = true, 1, 1, 15*time.Minute
		})},
		{"partial grant", "a", perHour, []client.Option{client.Cost(5), client.AtMost()}, with(func(d *client.Decision) {
			d.Allowed, d.Granted, d.Reset = true, 1, 30*time.Minute
		})},
		{"a denial", "a", perHour, nil, with(func(d *client.Decision) { d.Wait, d.Reset = 15*time.Minute, 30*time.Minute })},
		{"cached denial", "a", perHour, []client.Option{client.Cost(2)}, with(func(d *client.Decision) {
			d.Wait, d.Reset, d.Source = 30*time.Minute, 30*time.Minute, client.Remembered
		})},
		{"different limit misses the cache", "a", client.Limit{Units: 8, Window: time.Hour, Burst: 4}, []client.Option{client.Cost(9)}, client.Decision{
			Limit: 4, Units: 8, Window: time.Hour, Remaining: 2, Wait: client.Never, Reset: 15 * time.Minute,
		}},
		{"leaky bucket", "b", client.Limit{Units: 1, Window: time.Hour, Burst: 2, Algorithm: client.LeakyBucket}, []client.Option{client.Cost(2)}, client.Decision{
			Allowed: true, Granted: 2, Limit: 2, Units: 1, Window: time.Hour, Reset: 2 * time.Hour,
		}},
	} {
		got, err := c.Allow(t.Context(), step.key, step.limit, step.options...)
		if err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if diff := cmp.Diff(step.want, got, withinMinute()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", step.name, diff)
		}
	}
}

// withinMinute treats durations as equal if they differ by less than a minute, because real time
// passes during a test.
func withinMinute() cmp.Option {
	return cmp.Comparer(func(a, b time.Duration) bool { return max(a, b)-min(a, b) < time.Minute && (a < 0) == (b < 0) })
}

func TestInvalid(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	for name, call := range map[string]func() error{
		"no units": func() error { _, err := c.Allow(t.Context(), "a", client.PerSecond(0)); return err },
		"a negative burst": func() error {
			_, err := c.Allow(t.Context(), "a", client.Limit{Units: 1, Window: time.Second, Burst: -1})
			return err
		},
		"window below 1ms": func() error {
			_, err := c.Allow(t.Context(), "a", client.Limit{Units: 1, Window: time.Microsecond})
			return err
		},
		"a negative cost": func() error { _, err := c.Allow(t.Context(), "a", client.PerSecond(1), client.Cost(-1)); return err },
		"no key":          func() error { _, err := c.Allow(t.Context(), "", client.PerSecond(1)); return err },
		"a long window": func() error {
			_, err := c.Allow(t.Context(), "a", client.Limit{Units: 1, Window: 1e6 * time.Hour})
			return err
		},
		"unknown algorithm": func() error {
			_, err := c.Allow(t.Context(), "a", client.Limit{Units: 1, Window: time.Second, Algorithm: "guess"})
			return err
		},
		"oversized key": func() error {
			_, err := c.Allow(t.Context(), strings.Repeat("k", 70_000), client.PerSecond(1))
			return err
		},
		"oversized attribute": func() error {
			_, err := c.Check(t.Context(), client.Request{Client: "a", Attrs: []client.Attr{{Name: "b", Value: strings.Repeat("v", 70_000)}}})
			return err
		},
		"an attribute twice": func() error {
			_, err := c.Check(t.Context(), client.Request{Client: "a", Attrs: []client.Attr{{Name: "b"}, {Name: "b"}}})
			return err
		},
		"policy without a name": func() error {
			_, err := c.SetPolicy(t.Context(), client.Policy{Limit: client.PerSecond(1)})
			return err
		},
		"a leaky refund":         func() error { return refundLeaky(t, c) },
		"policy without a limit": func() error { _, err := c.SetPolicy(t.Context(), client.Policy{Name: "a"}); return err },
	} {
		if err := call(); !errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		} else {
			t.Logf("%s: %v", name, err)
		}
	}
}

func refundLeaky(t *testing.T, c *client.Client) error {
	t.Helper()
	if _, err := c.Allow(t.Context(), "leaky", client.Limit{Units: 1, Window: time.Hour, Algorithm: client.LeakyBucket}); err != nil {
		t.Fatal(err)
	}
	_, err := c.Refund(t.Context(), client.Bucket{Key: "leaky"}, 1)
	return err
}

func TestOptions(t *testing.T) {
	for name, options := range map[string]client.Options{
		"no address":           {},
		"no port":              {Addrs: []string{"localhost"}},
		"a negative timeout":   {Addrs: []string{"a:1"}, Timeout: -1},
		"a negative fleet":     {Addrs: []string{"a:1"}, FleetSize: -1},
		"no such fallback":     {Addrs: []string{"a:1"}, Fallback: 9},
		"leading space":        {Addrs: []string{" a:1"}},
		"no such port":         {Addrs: []string{"a:99999"}},
		"a name of two words":  {Addrs: []string{"a:1"}, Name: "my service"},
		"several wrong things": {Timeout: -1},
	} {
		if _, err := client.New(options); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOtherSpellingsOfAlgorithms(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	for other, usual := range map[client.Algorithm]client.Algorithm{
		"sliding-window-log": client.SlidingLog, "sliding-window-counter": client.SlidingWindow,
	} {
		key := string(other)
		if _, err := c.Allow(t.Context(), key, client.Limit{Units: 10, Window: time.Hour, Algorithm: other}); err != nil {
			t.Fatal(err)
		}
		if usage, _, err := c.Inspect(t.Context(), client.Bucket{Key: key}); err != nil || usage.Limit.Algorithm != usual {
			t.Errorf("%s: got %+v, %v", other, usage, err)
		}
	}
}

func TestKeys(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	limit := client.Limit{Units: 10, Window: time.Hour, Burst: 5, Algorithm: client.SlidingLog}
	limit.Burst = 0
	if _, err := c.Allow(t.Context(), "a", limit, client.Cost(4)); err != nil {
		t.Fatal(err)
	}
	if n, err := c.Refund(t.Context(), client.Bucket{Key: "a"}, 1); n != 1 || err != nil {
		t.Errorf("Refund: %d, %v", n, err)
	}
	usage, ok, err := c.Inspect(t.Context(), client.Bucket{Key: "a"})
	if !ok || err != nil || usage.Remaining != 7 || usage.Limit.Algorithm != client.SlidingLog || usage.Limit.Window != time.Hour || usage.Slot != 15495 {
		t.Errorf("Inspect: %+v, %v, %v", usage, ok, err)
	}
	for _, want := range []bool{true, false} {
		if existed, err := c.Reset(t.Context(), client.Bucket{Key: "a"}); existed != want || err != nil {
			t.Errorf("Reset: %v, %v, want %v", existed, err, want)
		}
	}
	if _, ok, err := c.Inspect(t.Context(), client.Bucket{Key: "a"}); ok || err != nil {
		t.Errorf("Inspect of a new key: %v, %v", ok, err)
	}
	if n, err := c.Refund(t.Context(), client.Bucket{Key: "a"}, 1); n != 0 || err != nil {
		t.Errorf("Refund of a new key: %d, %v", n, err)
	}
}

func TestOnlyAnotherVersionIsAConflict(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	policy := client.Policy{Name: "p", Limit: client.Limit{Units: 5, Window: time.Hour}}
	stored, err := c.SetPolicy(t.Context(), policy)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		what, name, mode string
		version          int64
		conflict         bool
	}{
		{"another version", "p", "", stored + 1, true},
		{"a policy that exists", "p", "", 0, true},
		{"a policy that does not exist", "q", "", stored, true},
		{"a negative version", "p", "", -1, false},
		{"a bad value with the words of a conflict", "p", "IFVERSION is 1, but", stored, false},
	} {
		policy.Name, policy.Mode = test.name, test.mode
		_, err := c.ReplacePolicy(t.Context(), policy, test.version)
		if errors.Is(err, client.ErrConflict) != test.conflict || !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid, and ErrConflict: %v", test.what, err, test.conflict)
		}
	}
}

func TestPolicies(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	ctx := t.Context()
	full := client.Policy{
		Name: "logins", Limit: client.Limit{Units: 5, Window: 24 * time.Hour, Burst: 3, Algorithm: client.TokenBucket},
		Client: "alice", Tier: "gold", Endpoint: "POST /login", Attrs: []client.Attr{{Name: "region", Value: "eu-*"}},
		Per: "client,region", Scope: "logins", Priority: 7, OnError: client.Closed, OnLoss: "empty", Force: true, Mode: "shadow",
	}
	version, err := c.ReplacePolicy(ctx, full, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.ReplacePolicy(ctx, full, 0); !errors.Is(err, client.ErrConflict) {
		t.Errorf("ReplacePolicy with version 0 on an existing policy: %v, want ErrConflict", err)
	}
	got, ok, err := c.Policy(ctx, "logins")
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	full.Version, full.Limit.Algorithm = version, "" // the server omits the default algorithm
	if diff := cmp.Diff(full, got); diff != "" {
		t.Errorf("Policy (-want +got):\n%s", diff)
	}

	request := client.Request{Client: "alice", Tier: "gold", Endpoint: "POST /login", Attrs: []client.Attr{{Name: "region", Value: "eu-1"}}}
	d, err := c.Check(ctx, request)
	if err != nil || !d.Allowed || d.Policy != "" {
		t.Errorf("shadow policy: %+v, %v", d, err)
	}
	// Enforce the policy with a burst of 2. The check in shadow mode has already charged one unit,
	// so exactly one more request is allowed.
	full.Mode, full.Limit.Burst = "", 2
	if _, err := c.SetPolicy(ctx, full); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		d, err := c.Check(ctx, request)
		if err != nil || d.Allowed != want || d.Policy != "logins" || d.Units != 5 || d.Window != 24*time.Hour || d.Source != client.Counted {
			t.Errorf("Check: %+v, %v", d, err)
		}
	}
	if existed, err := c.Reset(ctx, client.Bucket{Policy: "logins", Request: request}); !existed || err != nil {
		t.Errorf("Reset: %v, %v", existed, err)
	}
	if _, err := c.SetPolicy(ctx, client.Policy{Name: "others", Limit: client.PerMinute(1)}); err != nil {
		t.Fatal(err)
	}
	var names []string
	for policy, err := range c.Policies(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, policy.Name)
	}
	if diff := cmp.Diff([]string{"logins", "others"}, names); diff != "" {
		t.Errorf("Policies (-want +got):\n%s", diff)
	}
	for _, want := range []bool{true, false} {
		if existed, err := c.DeletePolicy(ctx, "logins"); existed != want || err != nil {
			t.Errorf("DeletePolicy: %v, %v, want %v", existed, err, want)
		}
	}
	if _, ok, err := c.Policy(ctx, "logins"); ok || err != nil {
		t.Errorf("a deleted policy: %v, %v", ok, err)
	}
}

func TestLongNamesOfAlgorithms(t *testing.T) {
	t.Parallel()
	_, c := withPolicies(t, nil)
	for _, name := range []client.Algorithm{"sliding-window-log", "sliding-window-counter"} {
		limit := client.Limit{Units: 10, Window: time.Hour, Algorithm: name}
		if d, err := c.Allow(t.Context(), string(name), limit); err != nil || d.Source == client.FellBack {
			t.Errorf("Allow with %s: %+v, %v", name, d, err)
		}
		if _, err := c.SetPolicy(t.Context(), client.Policy{Name: "p", Limit: limit}); err != nil {
			t.Errorf("SetPolicy with %s: %v", name, err)
		}
	}
}
