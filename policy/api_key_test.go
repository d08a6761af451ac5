package policy

import (
	"slices"
	"strings"
	"testing"
)

func TestBucketsOfAPIKeys(t *testing.T) {
	v := policies(t, "key PER api_key LIMIT 9 WINDOW 1d", "both PER client,api_key SCOPE both")
	v = withRecords(t, v, RecordChange{Name: "acme", AddKeys: keysOf("a", "b")}, RecordChange{Name: "keyless"})
	rule, value := v.Get("key"), "sha256:"+keyOf("b").String()

	req, buf := &Request{APIKey: []byte("Bearer b")}, make([]byte, 0, 256)
	if n := testing.AllocsPerRun(10, func() { v.Identify(req); buf = rule.Bucket(buf[:0], req) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if _, _, values, _ := ParseBucket(buf); !slices.Equal(values, []string{value}) || string(rule.Home(nil, req)) != value {
		t.Errorf("the bucket has %q and the home %q, want %s", values, rule.Home(nil, req), value)
	}
	if home := v.Get("both").Home(nil, req); string(home) != "acme" {
		t.Errorf("with PER client too, the home is %q", home)
	}
	revoked := withRecords(t, v, RecordChange{Name: "acme", DelKeys: keysOf("b")})
	if !v.OfCustomer(buf) || revoked.OfCustomer(buf) || v.OfCustomer(rule.Bucket(nil, request("api_key=b"))) {
		t.Error("only the bucket of a record's key belongs to a customer")
	}
	if revoked.Identify(req); applying(revoked, req) != "" {
		t.Errorf("a revoked key has the policies %s", applying(revoked, req))
	}

	for client, want := range map[string]int{"acme": 4, "keyless": 0, "stranger": 0} {
		if own := v.ClientRules(request("client=" + client)); len(own) != want {
			t.Errorf("%s has %d buckets, want %d", client, len(own), want)
		}
	}
}

func TestAPIKeyWarnings(t *testing.T) {
	const competes = "a request gets either this limit for its API key or "
	expectWarnings(t, policies(t, "anonymous", "pro TIER pro", "search ENDPOINT /search SCOPE routes"), map[string][]string{
		"a PER api_key" + rate:              {"anonymous does not apply", competes + "pro, never both"},
		"a PER api_key TIER pro" + rate:     {"pro does not apply"},
		"a PER api_key TIER free" + rate:    nil, // anonymous is left for requests without a key
		"a PER api_key PRIORITY 1" + rate:   nil,
		"a PER api_key SCOPE keys" + rate:   nil,
		"a PER api_key SCOPE routes" + rate: nil,
		"a PER apikey SCOPE keys" + rate:    {"did you mean api_key?"},
		"a PER API-KEY SCOPE keys" + rate:   {"did you mean api_key?"},
	})
	file := []*Rule{mustRead(t, "key PER api_key"+rate), mustRead(t, "pro TIER pro"+rate)}
	if got := texts(Conflicts(file)); !slices.EqualFunc(got, []string{competes + "pro"}, strings.Contains) {
		t.Errorf("a file: %q", got)
	}
}
