package envoy_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// A customer's name and its key both lead to the buckets that count the key, and neither shows it.
func TestResetFindsTheBucketsOfAKey(t *testing.T) {
	t.Parallel()
	s := harness.StartServer(t, harness.ProxyFlags()...)
	apply(t, s, servertest.WriteFile(t, "domains.yaml",
		"domain: plain"+pageRules+"---\ndomain: checked\npolicies: true"+pageRules))
	url := "http://" + s.AdminAddr
	servertest.ExpectPut(t, url+"/v1/clients/acme", `{"api_key": "canary-key"}`, http.StatusCreated, "acme")
	expectCall := func(domain string, want int) {
		t.Helper()
		call := `{"domain": "` + domain + `", "descriptors": [{"entries": [{"key": "api_key", "value": "canary-key"}]}]}`
		if status, reply := overJSON(t, s)(t, []byte(call)); status != want {
			t.Errorf("a call in %s: %d %s, want %d", domain, status, reply, want)
		}
	}
	expectReset := func(want string, who ...string) {
		t.Helper()
		got := servertest.Run(t, harness.ServerCommand(t, append([]string{"reset", "--url", url}, who...)...))
		text := strings.Join(strings.Fields(got.Stdout), " ")
		if !strings.Contains(text, want) || strings.Contains(text, "canary") {
			t.Errorf("reset %s: %+v, want %q and no key", who, got, want)
		}
	}
	expectCall("checked", http.StatusOK)
	expectReset("Buckets reset: 1. envoy:checked, bucket api_key=sha256:", "acme", "--policy", "envoy:checked")
	expectCall("checked", http.StatusOK)

	// The slot of this bucket depends on the key itself, so only the key or a denial leads to its bucket.
	expectCall("plain", http.StatusOK)
	expectReset("envoy:plain (by api_key)", "acme")
	expectReset("Buckets reset: 1. envoy:plain", "--policy", "envoy:plain", "--api-key-file", servertest.WriteFile(t, "key", "canary-key\n"))
	expectCall("plain", http.StatusOK)
	expectCall("plain", http.StatusTooManyRequests)
	expectReset("Nothing was reset. The counts of the policies envoy:plain", "acme")
	expectReset("Buckets reset: 1. envoy:plain", "acme", "--policy", "envoy:plain")
	expectCall("plain", http.StatusOK)
	if strings.Contains(s.Log.String(), "canary") {
		t.Errorf("the log has the key:\n%s", s.Log.String())
	}
}
