package bucketname

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// The name that RL.TOP lists leads back to exactly its bucket, or to none if it was cut.
func FuzzNameFindsItsBucket(f *testing.F) {
	var rules []*policy.Rule
	for _, p := range []policy.Policy{
		{},
		{Per: []string{}},
		{Per: []string{"client"}, Bucket: "shared"},
		{Prefix4: 24, Prefix6: 48},
		{Per: []string{"address"}, Prefix6: 96},
		{Per: []string{"client", "tier", "address"}},
	} {
		p.Name, p.Limit, p.Window = "p", 1, 1e9
		rule, err := policy.Compile(p, limit.DefaultBounds())
		if err != nil {
			f.Fatal(err)
		}
		rules = append(rules, rule)
	}
	for _, value := range []string{
		"ann", "", "a b=c", `"`, "\xff\x00 ", "more...", "(all)", "192.0.2.7", "2001:db8::1", strings.Repeat("x", 600),
	} {
		f.Add("client=x", value)
		f.Add(value, value)
	}
	f.Fuzz(func(t *testing.T, client, from string) {
		about := With(policy.Request{Client: []byte(client), Tier: []byte("t")}, []input.Pair{{Key: "address", Value: from}})
		for _, rule := range rules {
			key := rule.ShownKey(rule.Bucket(nil, about), 0)
			name, _ := OfKey(key[:min(len(key), MaxListedKey)])
			values, ok := name.Values(rule)
			found := With(policy.Request{}, values)
			same := bytes.Equal(rule.Bucket(nil, found), rule.Bucket(nil, about)) &&
				bytes.Equal(rule.Home(nil, found), rule.Home(nil, about))
			if ok && !same || !ok && len(key) < MaxListedKey {
				t.Errorf("PER %v: %q leads to %q, %v", rule.Per, name.Bucket, values, ok)
			}
		}
	})
}
