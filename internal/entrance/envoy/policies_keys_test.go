package envoy

import (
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
