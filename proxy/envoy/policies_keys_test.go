package envoy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

func TestSpellingsOfASecretShareItsBuckets(t *testing.T) {
	const domain = checked + "descriptors: [{key: api_key, rate_limit: {name: per-key, unit: hour, requests_per_unit: 9}}]"
	runSteps(t, domain, "- {name: per-header, per: authorization, limit: 5, window: 1h}", []step{
		{"api_key=secret", "200 per-key 8"},
		{"api_key=Token secret", "200 per-key 7"},
		{"api_key=secret x", "200 per-key 6"},
		{"api_key=a b secret,@hitsAddend=0", "200 per-key 6"},
		{"api_key=k1", "200 per-key 8"},
		{"api_key=Bearer k1 x", "200 per-key 7"},
		{"api_key=Token" + strings.Repeat(" ", policy.MaxAPIKey) + "k1", "200 per-key 6"},
		{"api_key=Token k2", "200 per-key 8"},
		{"authorization=Bearer k1", "200 per-header 4"},
		{"authorization=Token  k1 x", "200 per-header 3"},
		{"authorization=Token k2", "200 per-header 4"},
	}, nil)
}

func TestDescriptorKeys(t *testing.T) {
	const policies = `
- {name: plan, tier: pro, priority: 1, limit: 100, window: 1h}
- {name: logins, endpoint: POST /login, limit: 5, window: 1h}`
	const rule = "descriptors: [{key: api_key, rate_limit: {name: per-key, unit: hour, requests_per_unit: 9}}]"
	const warning = "descriptor_keys: {api_key: x-api-key}"

	runSteps(t, checked, policies, []step{
		{":method=POST,:path=/login|x-api-key=secret", "200"},
	}, func(t *testing.T, n *testNode) { expectLogged(t, n, warning, 1) })

	runSteps(t, checked+`descriptor_keys: {api_key: x-api-key, method: ":method", path: ":path"}`, policies, []step{
		{":method=POST,:path=/Login/", "200 logins 4"},
		{"method=POST,path=/login", "200 logins 3"},
		{":method=GET,:path=/login", "200"},
		{":method=POST,:path=/login|x-api-key=Bearer secret", "200 plan 99"},
		{":method=POST,:path=/%zz", "429"},
	}, func(t *testing.T, n *testNode) { expectLogged(t, n, "descriptor_keys", 0) })

	// A key that does not look secret is hidden all the same.
	runSteps(t, checked+"descriptor_keys: {api_key: customer}\n"+rule, policies, []step{
		{"customer=secret", "200 per-key 8"},
		{"api_key=secret", "200 per-key 7"},
		{"customer=secret,other=x", "200 plan 97"},
	}, func(t *testing.T, n *testNode) {
		if shown := fmt.Sprint(n.top(), &n.log); strings.Contains(shown, "secret") {
			t.Errorf("the key is in %s", shown)
		}
	})
}
