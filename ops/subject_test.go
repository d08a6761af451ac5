package ops

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/bucketname"
)

func TestVerdict(t *testing.T) {
	row := func(name string, allowed, waitMS int64) foundRow {
		r := foundRow{rule: &policy.Rule{Policy: policy.Policy{Block: name == "block"}}, other: name == "other"}
		r.Name.Policy, r.Decision = name, limit.Decision{Allowed: allowed, WaitMS: waitMS}
		r.Shadow, r.Unknown = name == "shadow", name == "silent"
		return r
	}
	for want, rows := range map[string][]foundRow{
		"No policy matches,": {row("shadow", 1, 0)},
		"The next request is allowed by the policies a, other.":                {row("a", 1, 0), row("shadow", 0, 5), row("other", 1, 0)},
		"Denied. Passes again in 2s.":                                          {row("a", 0, 1001), row("b", 0, 5)},
		"Denied. Waiting does not help.":                                       {row("a", 0, -1)},
		"Blocked. Passes again in 1m 30s.":                                     {row("a", 0, 90_000), row("block", 0, 1000)},
		"Blocked until the block is removed.":                                  {row("block", 0, -1), row("a", 0, 5)},
		"Denied for some requests, by the policy other.":                       {row("a", 1, 0), row("other", 0, 5)},
		"Unknown: the owner of a bucket did not answer for the policy silent.": {row("a", 1, 0), row("silent", 0, 0)},
	} {
		if _, got := verdict(kindClient, rows); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLinkSelectsTheDeniedBucket(t *testing.T) {
	rule, err := policy.Compile(policy.Policy{
		Name: "p", Limit: 1, Window: 1e9, Tiers: []string{"free", "pro"}, Endpoint: "POST /api/*",
		Attrs: []policy.Attr{{Name: "plan", Pattern: "a*"}, {Name: "plan", Pattern: "b"}},
		Per:   []string{"client", "endpoint", "city"},
	}, limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	values, _ := bucketname.Name{Bucket: `client=ann endpoint="POST /api/x" city="New York, NY"`}.Values(rule)
	got := searchFor("ann", rule, values)
	want := search{Client: "ann", Tier: "free", Endpoint: "POST /api/x", Attrs: `city="New York, NY" plan=a*`}
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	req, err := got.request()
	if err != nil || len((&policy.View{}).Set(rule).Resolve(req, nil)) != 1 {
		t.Errorf("the search does not match the policy: %v", err)
	}
}

func TestForOneClient(t *testing.T) {
	for client, want := range map[string]bool{
		"": false, "ann": true, "10.0.0.1": true, "10.0.0.1/32": true, "10.0.0.0/33": true, "10.0.0.0/31": false,
		"2001:db8::1": true, "2001:db8::/64": true, "2001:db8::/63": false, "::ffff:0.0.0.0/96": false,
	} {
		if got := ForOneClient(&policy.Rule{Policy: policy.Policy{Client: client}}); got != want {
			t.Errorf("CLIENT %q: got %v", client, got)
		}
	}
}
