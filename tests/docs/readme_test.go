package docs_test

import (
	"strings"
	"testing"
)

// TestReadme runs the README's commands against a node like that of make run.
func TestReadme(t *testing.T) {
	const page = "../../README.md"
	steps := readPage(t, page)
	r := newRunner(t)
	r.runStep(t, page, step{command: "rlserver --http-addr 127.0.0.1:9379 &"})
	for _, s := range steps {
		s.command = strings.TrimPrefix(s.command, "bin/")
		r.runStep(t, page, s)
	}
}
