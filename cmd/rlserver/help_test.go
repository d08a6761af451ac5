package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/node"
)

// The help of every command has an example, lists only its own exit codes, and fits into 80 columns.
func TestHelpLayout(t *testing.T) {
	noEnv := func(string) (string, bool) { return "", false }
	for _, command := range []string{
		"", "check", "health", "inspect", "cluster", "cluster watch", "cluster recover",
		"policies", "policies check", "policies apply", "policies export",
		"envoy", "envoy apply", "envoy export",
		"clients", "clients import", "clients export", "usage", "backup", "restore", "replay",
		"status", "top", "explain", "block", "unblock", "exempt", "unexempt", "reset", "grant",
	} {
		var out strings.Builder
		code := run(t.Context(), node.SystemPlatform(), strings.Fields(command+" --help"), noEnv, nil, &out, &out)
		if code != 0 || !strings.Contains(out.String(), "\nExample") {
			t.Errorf("%s --help: exit %d, want 0 and an example:\n%s", command, code, &out)
		}
		changes := regexp.MustCompile(`^(policies|envoy|clients)( apply| import)?$|block|exempt|reset|grant|restore`).MatchString(command)
		if strings.Contains(out.String(), "\n  2  ") != changes {
			t.Errorf("%s --help: exit code 2 is only for commands that change something", command)
		}
		for line := range strings.SplitSeq(out.String(), "\n") {
			if len(line) > 80 {
				t.Errorf("%s --help: line has %d columns: %s", command, len(line), line)
			}
		}
	}
}
