package envoyconfig

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func parse(t *testing.T, text string) ([]*Domain, []string) {
	t.Helper()
	domains, warnings, err := Parse([]byte(text), limit.DefaultBounds())
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return domains, warnings
}

// withNode returns a document whose line 3 is a node with the given fields.
func withNode(fields string) string { return "domain: d\ndescriptors:\n- {" + fields + "}\n" }

// withLimit returns a document whose line 3 is the node k, with the given fields in its rate_limit.
func withLimit(fields string) string { return withNode("key: k, rate_limit: {" + fields + "}") }

// nested returns a document with the given number of levels.
func nested(levels int) string {
	return "domain: d\ndescriptors: " + strings.Repeat("[{key: k, descriptors: ", levels) + "[]" + strings.Repeat("}]", levels) + "\n"
}

const chargeAllowed = "charge: allowed\n"

func TestRules(t *testing.T) {
	const day = 24 * time.Hour
	fixed := func(requests uint32, unit Unit, window time.Duration) Rule {
		spec := limit.Spec{Limit: int64(requests), Burst: int64(requests), Window: int64(window), Algorithm: limit.FixedWindow}
		return Rule{Label: "k", Requests: requests, Unit: unit, Spec: spec}
	}
	with := func(r Rule, change func(*Rule)) Rule {
		change(&r)
		return r
	}
	for text, want := range map[string]Rule{
		withLimit("unit: second, requests_per_unit: 1"):            fixed(1, Second, time.Second),
		withLimit("unit: MINUTE, requests_per_unit: 1_000"):        fixed(1000, Minute, time.Minute),
		withLimit("unit: Hour, requests_per_unit: 0x10"):           fixed(16, Hour, time.Hour),
		withLimit("unit: day, requests_per_unit: 010"):             fixed(8, Day, day),
		withLimit("unit: day, requests_per_unit: '010'"):           fixed(10, Day, day),
		withLimit("unit: week, requests_per_unit: 1e+06"):          fixed(1e6, Week, 7*day),
		withLimit("unit: month, unlimited: no"):                    fixed(0, Month, 30*day),
		withLimit("unit: year, requests_per_unit: 4294967295"):     fixed(1<<32-1, Year, 365*day),
		withLimit("unit: day, requests_per_unit: ~, replaces: "):   fixed(0, Day, day),
		withLimit("unit: day, algo: token-bucket") + chargeAllowed: fixed(0, Day, day),
		withLimit("unit: hour, unit: day"):                         fixed(0, Day, day),
		withLimit("unit: day, shadow_mode: true"):                  fixed(0, Day, day),

		withLimit("unlimited: yes, unit: '', requests_per_unit: 5"): {Label: "k", Unlimited: true},
		withLimit("unlimited: true, name: 01, replaces: [{name: a}, {name: b}]"): {
			Name: "01", Label: "01", Unlimited: true, Replaces: []string{"a", "b"},
		},
		withNode("key: k, shadow_mode: on, quota_mode: True, rate_limit: {unit: day}"): with(fixed(0, Day, day), func(r *Rule) {
			r.Shadow, r.Quota = true, true
		}),
		withLimit("unit: day, unit_multiplier: 366, requests_per_unit: 2"): with(fixed(2, Day, 366*day), func(r *Rule) { r.Multiplier = 366 }),
		withLimit("unit: day, requests_per_unit: 2, algo: token-bucket, burst: 9") + "---\ndomain: d\n" + chargeAllowed: with(fixed(2, Day, day), func(r *Rule) {
			r.Spec.Algorithm, r.Spec.Burst = limit.TokenBucket, 9
		}),
		"rate_limit: &base {unit: day, requests_per_unit: 1}\n" + withLimit("<<: *base, requests_per_unit: 3"): fixed(3, Day, day),
	} {
		domains, _ := parse(t, text)
		got, _ := domains[0].Match([]Entry{{Key: "k", Value: "v"}})
		if diff := cmp.Diff(&want, got); diff != "" {
			t.Errorf("%s(-want +got)\n%s", text, diff)
		}
	}
}

func TestSettingsHoldForTheWholeDomain(t *testing.T) {
	domains, _ := parse(t, "domain: b\nshadow: yes\ncharge: allowed\n---\ndomain: a\ncharge: always\n---\ndomain: b\nshadow: true\nheaders: true\n")
	var got []string
	for _, d := range domains {
		got = append(got, fmt.Sprintf("%s %t %t %t", d.Name, d.ChargeAllowed, d.Shadow, d.Headers))
	}
	if diff := cmp.Diff([]string{"a false false false", "b true true true"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestOnErrorIsReadAsInAPolicy(t *testing.T) {
	for _, value := range []string{"open", "closed", "LOCAL", "error", "fail_open", "fail_closed"} {
		want, err := policy.ReadOne([]byte("{limit: 1, window: 1s, on_error: "+value+"}"), "p", limit.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		if domains, _ := parse(t, "domain: d\non_error: "+value); domains[0].OnError != want.OnError {
			t.Errorf("%s: got %d, want %d", value, domains[0].OnError, want.OnError)
		}
	}
}

func TestRefusals(t *testing.T) {
	const number = "line 3: requests_per_unit must be a whole number from 0 to 4294967295, got "
	for text, want := range map[string]string{
		"# nothing\n---\n":                                                "line 1: the document is empty: it needs a domain, or [] to delete all domains",
		"- domain: d\n":                                                   "line 1: a document must be a mapping of fields, each written as name: value, got a list",
		"domain: a\n---\ndescriptors: []":                                 "line 3: domain is missing or empty",
		"domain: a\n---\n\ndomain: [b\n":                                  "line 4: invalid YAML",
		"domain: {{ .Name }}\n":                                           "line 1: domain must be one value, got a mapping",
		"domain: d\nx-base: 1\n":                                          `line 2: "x-base" is not a field of a document`,
		"domain: d\ndescriptors:\n key: k":                                "line 2: descriptors must be a list",
		"domain: d\ndescriptors: [~]":                                     "line 2: a descriptor must be a mapping of fields, each written as name: value, got nothing",
		"domain: d\npolicies: [{name: p}]":                                `line 2: policies must be true or false, got a list; "rlserver policies apply"`,
		withNode("key: k, descriptor_keys: {}"):                           "line 3: descriptor_keys must stand beside domain",
		"domain: d\ndescriptor_keys: {path: p}":                           "line 2: descriptor_keys needs policies: true",
		withKeys("[path]"):                                                "line 3: descriptor_keys must be a mapping",
		withKeys("{apikey: k}"):                                           `line 3: a field of descriptor_keys must be api_key, method, path, host, remote_address, client or tier, got "apikey"`,
		withKeys("{path: a, path: b}"):                                    "line 3: descriptor_keys gives path twice",
		withKeys("{path: }"):                                              "line 3: path in descriptor_keys is empty",
		withKeys("{path: [a, b]}"):                                        "line 3: path must be one value",
		withKeys("{path: a, method: a}"):                                  `line 3: method in descriptor_keys cannot be "a", because that key has another meaning`,
		withKeys("{api_key: client}"):                                     `line 3: api_key in descriptor_keys cannot be "client"`,
		withKeys("{client: x-api-key}"):                                   `line 3: client in descriptor_keys cannot be "x-api-key", because its secret values would be shown`,
		withKeys("{api_key: k}\ndescriptors: [{key: k}]"):                 `line 4: key "k" holds API keys, which rlserver renames; write key: api_key`,
		withKeys("{path: a}\n---\n" + withKeys("{path: b}")):              "line 7: descriptor_keys differs from line 3, which sets it for the same domain",
		withNode("key: k, policies: true"):                                "line 3: policies must stand beside domain",
		withNode("key: api_key, value: k") + "- {key: api_key, value: k}": `line 4: key "api_key" with value "sha256:8254c329`,
		"domain: d\ncharge: never":                                        `line 2: charge must be always or allowed, got "never"`,
		"domain: d\non_error: maybe":                                      `line 2: on_error must be open, closed, local or error, got "maybe"`,
		"domain: d\nrate_limit: {per: 1}":                                 `line 2: "per" is not a field of rate_limit`,
		"domain: d\nshadow: true\n---\ndomain: d\nshadow: no":             `line 5: shadow is "no", but line 2 sets it to "true" for the same domain`,

		withNode("value: v"):                                                    "line 3: key is missing or empty",
		withNode("key: k, rateLimit: {}"):                                       "did you mean rate_limit?",
		withNode("key: k, shadow_mode: 2"):                                      `line 3: shadow_mode must be true or false, got "2"`,
		withNode("key: k, metadata: x"):                                         `line 3: metadata must be a mapping`,
		withNode("key: k, value: v, share_threshold: true"):                     `line 3: share_threshold needs a value with *, got "v"`,
		withNode("key: k, quota_mode: true") + chargeAllowed:                    "line 3: quota_mode cannot be used in a domain with charge: allowed",
		withNode("key: k") + "- {key: k, value: ''}":                            `line 4: key "k" with no value is at this level twice; the first is in line 3`,
		withNode("key: k, value: 1") + "---\n" + withNode("key: k, value: '1'"): `line 7: key "k" with value "1" is at this level twice`,
		nested(maxDepth + 1):                                                    "line 2: descriptors are nested more than 32 levels deep",

		withLimit(""):              "line 3: rate_limit needs a unit (second, minute, hour, day, week, month or year), or unlimited: true",
		withLimit("unit: seconds"): `line 3: unit must be second, minute, hour, day, week, month or year, got "seconds"`,

		withLimit("unit: day, requests_per_unit: -1"):         number + `"-1"`,
		withLimit("unit: day, requests_per_unit: 1.5"):        number + `"1.5"`,
		withLimit("unit: day, requests_per_unit: 4294967296"): number + `"4294967296"`,
		withLimit("unit: day, requests_per_unit: [1]"):        number + "a list",
		withLimit("unit: day, unit_multiplier: 0"):            `line 3: unit_multiplier must be a whole number from 1 to 366, got "0"`,
		withLimit("unit: day, unlimited: true"):               `line 3: unit "day" cannot be used with unlimited: true`,
		withLimit("unit: day, replaces: [{name: ''}]"):        "line 3: an item of replaces needs a name",
		withLimit("unit: day, replaces: [a]"):                 `line 3: an item of replaces must be a mapping`,
		withLimit("unit: day, name: a, replaces: [name: a]"):  `line 3: replaces has "a", which is the name of its own rate_limit`,
		withLimit("unit: month, unit_multiplier: 13"):         `line 3: unit_multiplier must be a whole number from 1 to 12, got "13"`,
		withLimit("unit: day, algo: sliding-log"):             `line 3: algo "sliding-log" needs charge: allowed`,
		withLimit("unit: day, burst: 2"):                      `line 3: burst "2" needs charge: allowed`,

		withLimit("unit: day, algo: leaky-bucket") + chargeAllowed:                                    `algo must be token-bucket, sliding-log, sliding-window or fixed-window, got "leaky-bucket"`,
		withLimit("unit: day, requests_per_unit: 1, burst: 2") + chargeAllowed:                        "line 3: burst 2 needs algo: token-bucket",
		withLimit("unit: day, algo: token-bucket, burst: 2") + chargeAllowed:                          "line 3: burst 2 needs a requests_per_unit of at least 1",
		withLimit("unit: year, requests_per_unit: 1, algo: token-bucket, burst: 201") + chargeAllowed: "line 3: burst must be at most 200",
		withLimit("unit: day, requests_per_unit: 100001, algo: sliding-log") + chargeAllowed:          "line 3: requests_per_unit must be at most 100000",
	} {
		domains, _, err := Parse([]byte(text), limit.DefaultBounds())
		if err == nil || !strings.Contains(err.Error(), want) || domains != nil {
			t.Errorf("%s\ngot  %v\nwant %s", text, err, want)
		}
	}
	parse(t, nested(maxDepth))
}

func TestWarnings(t *testing.T) {
	_, got := parse(t, `domain: d
descriptors:
- key: a
  detailed_metric: true
  value_to_metric: true
  metadata: {any: [words, 1.5]}
  rate_limit: &shared {unit: day, requests_per_unit: 010, quota_mode: true}
- key: b*
  detailed_metric: true
  value: x
  value: y
  rate_limit: *shared
`)
	want := []string{
		`line 4: detailed_metric has no effect in domain "d": metrics never contain the values of requests`,
		`line 5: value_to_metric has no effect in domain "d": metrics never contain the values of requests`,
		`line 6: metadata has no effect in domain "d": replies have no dynamic metadata`,
		`line 7: quota_mode is ignored in rate_limit: it is a field of a descriptor`,
		`line 7: requests_per_unit "010" means 8, because a leading 0 makes a number octal`,
		`line 8: key "b*" matches only itself: * is a wildcard only in a value`,
		`line 10: value is ignored, because line 11 gives it again`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}

func TestSizeLimits(t *testing.T) {
	// doubling returns a document in which each level uses the level below it twice.
	doubling := func(levels int) string {
		text := "domain: d\ndescriptors:\n- {key: k0, descriptors: &l0 [{key: a}]}\n"
		for i := 1; i <= levels; i++ {
			text += fmt.Sprintf("- {key: k%d, descriptors: &l%[1]d [{key: a, descriptors: *l%d}, {key: b, descriptors: *l%[2]d}]}\n", i, i-1)
		}
		return text
	}
	var searches strings.Builder
	for i := range maxSearches {
		fmt.Fprintf(&searches, "- {key: k, value: '*%d*'}\n", i)
	}
	parse(t, withNode("key: k, value: a*b")+searches.String())
	for text, want := range map[string]string{
		doubling(16): "there are more than 200000 descriptors",
		doubling(30): "aliases may add at most",
		withNode("key: k, value: a*b*c") + searches.String(): `line 1003: key "k" has more than 1000 values with text between two *`,
	} {
		if _, _, err := Parse([]byte(text), limit.DefaultBounds()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func withKeys(keys string) string { return "domain: d\npolicies: true\ndescriptor_keys: " + keys }
