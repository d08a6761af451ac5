package cli

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// envoyCheck runs `rlserver envoy check`.
func envoyCheck(t *testing.T, stdin string, words ...string) outcome {
	t.Helper()
	return runIn(t.Context(), Process{Stdin: strings.NewReader(stdin)}, "envoy", append([]string{"check"}, words...)...)
}

func TestEnvoyAppliesAllFilesOfADirectory(t *testing.T) {
	h := hostPolicies(t, nil, nil)
	t.Chdir(t.TempDir())
	writeTree(t, ".", map[string]string{"outside.yaml": "domain: outside", "shared/f.yaml": "domain: f"})
	writeTree(t, "d", map[string]string{
		"a.yaml": "domain: a", "team/b.yaml": "domain: b", "c.json": `{"domain": "c"}`, "limits": "domain: d", "E.YAML": "domain: e",
		".git/x.yaml": "domain: hidden", "team/.x.yaml": "domain: hidden",
		"a.bak": "domain: a # old", "team/b.bak": "domain: b # old", "old/old/b.yaml": "domain: b # old",
		"README": "Each domain has a file.", "empty": "", "none.json": "[] # no domain", "logo.png": "\x89PNG\r\n\x00domain",
		"team/typo.yaml": "domain: typo\nlimits: 1",
	})
	for name, target := range map[string]string{"linked": "../shared", "self": "self", "here": ".", "team/up": "..", "out": ".."} {
		if err := os.Symlink(target, "d/"+name); err != nil {
			t.Fatal(err)
		}
	}
	got := h.envoy(t, "", "apply", "d")
	for _, warning := range []string{
		`d/a.bak repeats the domain "a"`, `d/team/b.bak repeats the domain "b"`, "d/old/old/b.yaml repeats", "d/README: line 1",
		"d/empty has no domain", "d/none.json has no domain", "d/logo.png", "d/self", `d/team/typo.yaml: line 2: "limits" is not a field`,
	} {
		got.expect(t, 0, "+ a\n+ b\n+ c\n+ d\n+ e\n+ f\n6 added", warning)
	}
	if text := h.domains.View().Text(); strings.Count(got.stderr, "\n") != 9 || strings.Contains(text, "old") {
		t.Errorf("got the warnings\n%s\nand the domains\n%s", got.stderr, text)
	}
	if checked := envoyCheck(t, "", "d"); checked != (outcome{0, "d is ok (domains: 6)\n", got.stderr}) {
		t.Errorf("check: %+v", checked)
	}

	writeTree(t, "d", map[string]string{"team/b.yaml": "domain: b\ndescriptors: ["})
	h.envoy(t, "", "apply", "d/a.yaml", "d/c.json", "d/team", "--dry-run").expect(t, 1, "", "d/team/b.yaml: line 2")
	writeTree(t, "d", map[string]string{"limits": "domain: d\nlimits: 1"})
	h.envoy(t, "", "apply", "d").expect(t, 1, "", `would delete the domain "d"; correct or remove it: d/limits: line 2`)
}

func TestEnvoyReadsMountedSubdirectoriesOnce(t *testing.T) {
	t.Chdir(t.TempDir())
	writeTree(t, "..v1", map[string]string{"team/b.yaml": "domain: b"})
	for name, target := range map[string]string{"..data": "..v1", "team": "..data/team"} {
		if err := os.Symlink(target, name); err != nil {
			t.Fatal(err)
		}
	}
	envoyCheck(t, "", ".").expect(t, 0, "(domains: 1)", "")
	envoyCheck(t, "", ".", "team").expect(t, 0, "(domains: 1)", "")
}

const manifest = `# The service.
apiVersion: v1
kind: Service
spec: {domain: other}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: limits}
data:
  LOG_LEVEL: debug
  shop.yaml: |

    # The shop.
    domain: shop
    descriptors:
      - key: user
        rate_limit: {unit: day, requests_per_unit: 5}
  quoted: "domain: blog\nshadow: true"
---
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Secret, data: {a: "domain: secret"}}
  - apiVersion: v1
    kind: ConfigMap
    data:
      wiki.yaml: |-
        domain: wiki
        headers: true
---
domain: plain
charge: always
`

func TestEnvoyAppliesConfigMaps(t *testing.T) {
	h := hostPolicies(t, nil, nil)
	t.Chdir(t.TempDir())
	writeTree(t, ".", map[string]string{"cm.yaml": manifest, "app.yaml": "apiVersion: apps/v1\nkind: Deployment"})
	got := h.envoy(t, "", "apply", ".")
	got.expect(t, 0, "+ blog\n+ plain\n+ shop\n+ wiki\n4 added", `cm.yaml: key "LOG_LEVEL" has no domain`)
	if d := h.domains.View().Get("wiki"); d == nil || d.Text != "domain: wiki\nheaders: true\n" {
		t.Errorf("got %+v", d)
	}
	h.envoy(t, "", "apply", "app.yaml").expect(t, 1, "", "there is no domain in app.yaml")

	list, _ := json.Marshal(map[string]any{ // encoding strings cannot fail
		"apiVersion": "v1", "kind": "ConfigMapList", "items": []any{map[string]any{"data": map[string]string{"a": "domain: a"}}},
	})
	envoyCheck(t, string(list), "-").expect(t, 0, "standard input is ok (domains: 1)", "")

	for _, c := range []struct{ old, mistake, want string }{
		{"unit: day", "unit: daily", `cm.yaml: key "shop.yaml": line 17: unit must be`},
		{"5}", "5", `cm.yaml: key "shop.yaml": line 17: invalid YAML`},
		{"domain: shop", "domian: shop", `cm.yaml: key "shop.yaml": line 14: "domian" is not a field`},
		{"shadow: true", "shadow: 7", `cm.yaml: line 18: the text of key "quoted": line 2: shadow must be`},
		{"headers: true", "headers: 7", `cm.yaml: key "wiki.yaml": line 29: headers must be`},
		{"charge: always", "charge: 7", `cm.yaml: line 32: charge must be`},
		{"{name: limits}", "@limits", `cm.yaml: line 8: invalid YAML`},
	} {
		writeTree(t, ".", map[string]string{"cm.yaml": strings.Replace(manifest, c.old, c.mistake, 1)})
		envoyCheck(t, "", "cm.yaml").expect(t, 1, "", c.want)
	}
}

func TestEnvoyCheck(t *testing.T) {
	const log = "domain: e\ncharge: allowed\ndescriptors: [{key: k, rate_limit: {unit: day, requests_per_unit: 1e6, algo: sliding-log}}]"
	envoyCheck(t, log, "-").expect(t, 1, "", "standard input: line 3: requests_per_unit")
	envoyCheck(t, log, "--max-log", "1e6", "-").expect(t, 0, "standard input is ok (domains: 1)\n", "")
	envoyCheck(t, "domain: e\nunit: day", "-").expect(t, 0, "is ok", "warning: standard input: line 2: unit is ignored")
	envoyCheck(t, "").expect(t, 1, "", "want at least one PATH")
}
