package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestHelpAndVersion(t *testing.T) {
	version := servertest.Run(t, harness.ServerCommand(t, "--version")).Stdout
	if !regexp.MustCompile(`^rlserver \d+\.\d+\.\d+\S*\n$`).MatchString(version) {
		t.Errorf("--version prints %q", version)
	}
	for _, test := range []struct {
		args           string
		exit           int
		stdout, stderr string
	}{
		{"--version", 0, version, ""},
		{"version", 0, version, ""},
		{"check --version", 0, version, ""},
		{"help", 0, "rlserver explain WHO", ""},
		{"--version --addr nonsense", 0, version, ""},
		{"--help", 0, "(default \"127.0.0.1:7379\")", ""},
		{"--redirect -h", 0, "RLSERVER_MAX_MEMORY", ""},
		{"--nosuch", 1, "", "rlserver: unknown flag: --nosuch\nrlserver --help lists the flags\n"},
		{"docs", 1, "", "rlserver: usage: rlserver docs DIR\n"},
	} {
		t.Run(test.args, func(t *testing.T) {
			got := servertest.Run(t, harness.ServerCommand(t, strings.Fields(test.args)...))
			if got.Exit != test.exit || !strings.Contains(got.Stdout, test.stdout) || got.Stderr != test.stderr {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestUnknownCommandListsAllAndSuggestsOne(t *testing.T) {
	run := func(args ...string) servertest.Result { return servertest.Run(t, harness.ServerCommand(t, args...)) }
	got := run("exmpt", "--from", "list.txt")
	if got.Exit != 1 || !strings.Contains(got.Stderr, "Did you mean exempt?") || strings.Contains(got.Stderr, "-from") {
		t.Errorf("got %+v", got)
	}
	for _, listed := range regexp.MustCompile(`(?m)^  rlserver ([a-z]+)`).FindAllStringSubmatch(run("help").Stdout, -1) {
		if !regexp.MustCompile(`(,|or) ` + listed[1] + `\b`).MatchString(got.Stderr) {
			t.Errorf("the list lacks %s: %s", listed[1], got.Stderr)
		}
	}
	if got := run("hunter2").Stderr; strings.Contains(got, "hunter2") || strings.Contains(got, "you mean") {
		t.Errorf("got %s", got)
	}
	if got := run("clients", "improt").Stderr; !strings.Contains(got, "Did you mean import?") {
		t.Errorf("got %s", got)
	}
}
