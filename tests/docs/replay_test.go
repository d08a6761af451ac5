package docs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// TestReplayExamples runs the commands that use the files in examples/replay.
func TestReplayExamples(t *testing.T) {
	servertest.Need(t, "redis-cli", "--version") // for the runner
	const files = "examples/replay"
	for _, page := range []string{"../../README.md", "../../docs/replay.md"} {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		r := newRunner(t)
		if err := os.CopyFS(filepath.Join(r.folder, files), os.DirFS("../../"+files)); err != nil {
			t.Fatal(err)
		}
		ran := 0
		for _, s := range readTutorial(strings.ReplaceAll(string(text), "$ bin/", "$ ")) {
			if strings.Contains(s.command, files) {
				r.runStep(t, page, s)
				ran++
			}
		}
		if ran < 2 {
			t.Errorf("found only %d commands in %s", ran, page)
		}
	}
}
