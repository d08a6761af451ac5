package cli

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const misspelled = "policies:\n- name: p\n  limit: 1\n  window: 1m\n  endpoint: ANY /login\n  client: 'acme '\n"

func TestPoliciesCheck(t *testing.T) {
	const long = "policies: [{name: a, limit: 200000, window: 1s, algo: sliding-log}]"
	runPolicyWords(t, nil, "", "check", servertest.WriteFile(t, "p.yaml", misspelled)).expect(t, 0, "is ok (policies: 1)", "p.yaml: policy p (line 5): ENDPOINT")
	runPolicyWords(t, nil, document("a 1", "b -1"), "check", "-").expect(t, 1, "", "standard input: policies[1] (line 3): limit must be")
	runPolicyWords(t, nil, document("a 1", "b 1"), "check", "-").
		expect(t, 0, "  a applies together with b.\n  b applies together with a.\nstandard input is ok", "")
	runPolicyWords(t, nil, long, "check", "-").expect(t, 1, "", "must be at most 100000")
	runPolicyWords(t, nil, long, "check", "--max-log", "200000", "-").expect(t, 0, "is ok", "")
}

func TestStrictCheckFailsOnAWarning(t *testing.T) {
	for file, want := range map[string]string{
		misspelled: "standard input has 2 warnings, and --strict allows none",
		"policies: [{name: a, per: address, limit: 20, window: 1m}, {name: pro, tier: pro, limit: 1000, window: 1m}]": "standard input has 1 warning, and --strict allows none",
	} {
		got := runPolicyWords(t, nil, file, "check", "--strict", "-")
		if got.expect(t, 1, got.stdout, want); strings.Contains(got.stdout, "is ok") || !strings.HasPrefix(got.stderr, "warning: ") {
			t.Errorf("want the warnings first, and no ok: %+v", got)
		}
	}
	runPolicyWords(t, nil, document("a 1"), "check", "--strict", "-").expect(t, 0, "is ok", "")
	runPolicyWords(t, nil, document("a -1"), "check", "--strict", "-").expect(t, 1, "", "limit must be")
}

func TestStrictCheckAcceptsHints(t *testing.T) {
	for field, code := range map[string]int{"per: addr": 0, "attr: {method: GET}": 0, "endpoint: /api/.*": 1, `endpoint: /api/v\d+/media`: 1} {
		file := "policies:\n- name: a\n  limit: 1\n  window: 1s\n  " + field
		runPolicyWords(t, nil, file, "check", "--strict", "-").expect(t, code, []string{"is ok", ""}[code], "warning: standard input: policy a (line 5)")
	}
}

func TestMistakesDeleteNoPolicy(t *testing.T) {
	h := hostPolicies(t, nil, nil)
	h.run(t, document("a 1"), "apply", "-").expect(t, 0, "1 added", "")
	const commented = "policies:\n#  - name: a\n"
	h.run(t, commented, "apply", "-").expect(t, 1, "", "`policies: []` deletes all")
	servertest.ExpectPut(t, h.url+"/v1/policies", commented, 400, "has no value")
	for query, status := range map[string]int{"dry_run": 400, "keep=": 400, "dry-run=true": 400, "keep=1;dry_run=1": 400, "dry_run=yes": 200} {
		servertest.ExpectPut(t, h.url+"/v1/policies?"+query, "policies: []", status, "")
	}
	if got := h.policies.names(); got != "a" {
		t.Errorf("the policies are %q", got)
	}
}

func TestPolicyFileAsSaved(t *testing.T) {
	for form, text := range servertest.SavedForms(`{"policies": [{"name": "ä\/", "limit": 1, "window": "1s"}]}`) {
		t.Run(form, func(t *testing.T) {
			hostPolicies(t, nil, nil).run(t, "", "apply", servertest.WriteFile(t, "file", text)).expect(t, 0, "+ ä/  LIMIT 1", "")
		})
	}
}
