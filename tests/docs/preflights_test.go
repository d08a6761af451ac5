package docs_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// policyFiles returns the policy files of the manual, the examples and rlserver init, by their places.
func policyFiles(t *testing.T) map[string]string {
	t.Helper()
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	files := map[string]string{}
	for _, page := range manualPages(t) {
		for _, s := range readTutorial(read("../../" + page)) {
			files[page+" "+s.file] = strings.Join(s.want, "\n")
		}
	}
	for _, pattern := range []string{"examples/*/*.yaml", "examples/recipes/*/*.yaml", "cmd/rlserver/cli/setup/templates/rlserver/*.yaml"} {
		paths, _ := filepath.Glob("../../" + pattern) // the pattern is valid
		for _, path := range paths {
			files[strings.TrimPrefix(path, "../../")] = strings.ReplaceAll(read(path), "    mode: shadow\n", "")
		}
	}
	maps.DeleteFunc(files, func(_, text string) bool { return !strings.Contains("\n"+text, "\npolicies:\n") })
	return files
}

// TestPreflightsHaveTheirOwnLimit sends preflights until one is denied. An anonymous call must then still pass.
func TestPreflightsHaveTheirOwnLimit(t *testing.T) {
	others := []string{
		"docs/guides/protect-a-backend.md paying-first.yaml", // it limits only all requests together
		"docs/guides/recipes/lua.md limits.yaml",             // these two translate the limits of other programs
		"docs/guides/recipes/lua.md nginx.yaml",
		"examples/recipes/llm-gateway/policies.yaml", // its program sends no endpoint
	}
	files := policyFiles(t)
	if len(files) < 20 {
		t.Errorf("found only %d files", len(files))
	}
	for place, text := range files {
		if slices.Contains(others, place) {
			continue
		}
		t.Run(place, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				n := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1")
				n.ExpectReady(t)
				if r := harness.Run(t, "policies", "apply", "--url=http://"+n.AdminAddr, servertest.WriteFile(t, "limits.yaml", text)); r.Exit != 0 {
					t.Fatalf("%+v", r)
				}
				client := harness.Dial(t, n.Addr, nil)
				preflight := flood{uri: "OPTIONS /api/orders", passes: 1}
				reply := preflight.send(t, client)[0]
				for sent := 0; strings.HasPrefix(reply, "[:1 ") && sent < 10_000; sent++ {
					reply = preflight.send(t, client)[0]
				}
				if !strings.HasPrefix(reply, "[:0 ") || !strings.Contains(reply, " preflights ") {
					t.Errorf("the last preflight got %s, want a denial by preflights", reply)
				}
				if reply := (flood{uri: "GET /api/orders", passes: 1}).send(t, client)[0]; !strings.HasPrefix(reply, "[:1 ") {
					t.Errorf("after the preflights, a call got %s", reply)
				}
			})
		})
	}
}
