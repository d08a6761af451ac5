package docs_test

import (
	"strings"
	"testing"
)

// TestReplayOfTheReadme runs the README's commands that use replayFiles.
func TestReplayOfTheReadme(t *testing.T) {
	const page = "../../README.md"
	steps := readPage(t, page)
	r := newRunner(t)
	ran := 0
	for _, s := range steps {
		if strings.Contains(s.command, replayFiles) {
			s.command = strings.TrimPrefix(s.command, "bin/")
			r.runStep(t, page, s)
			ran++
		}
	}
	if ran < 2 {
		t.Errorf("found only %d commands in %s", ran, page)
	}
}
