package policy

import (
	"slices"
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
	expectWarnings(t, policies(t, "anonymous", "pro TIER pro"), map[string][]string{
		"a PER api_key" + rate:          nil,
		"a PER api_key TIER pro" + rate: nil,
		"a PER apikey" + rate:           {"did you mean api_key?"},
		"a PER API-KEY" + rate:          {"did you mean api_key?"},
	})
}
