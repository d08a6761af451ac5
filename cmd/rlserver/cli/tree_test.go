package cli

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// parseOnly parses and checks a command line, and returns the command that would run.
func parseOnly(args []string) (*call, error) {
	t := newTree(args, Process{Stdout: io.Discard, Stderr: io.Discard, isTerminal: isTerminal})
	for cmd := range t.calls {
		cmd.RunE = func(*cobra.Command, []string) error { return nil }
	}
	cmd, err := t.root.ExecuteC()
	return t.calls[cmd], err
}

func TestCommandLinesOfTheLastRelease(t *testing.T) {
	text, err := os.ReadFile("testdata/command-lines-0.8.0.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] {
		c, err := parseOnly(splitQuoted(line)[1:])
		runs := c.command.define != nil || c.isSet("help")
		if err != nil || !runs || !strings.HasPrefix(line, c.cobra.CommandPath()) {
			t.Errorf("%s: %s, %v", line, c.cobra.CommandPath(), err)
		}
	}
}

func TestSpellings(t *testing.T) {
	for _, test := range []struct{ line, command, words, flag, value string }{
		{"policies apply - --dry-run", "policies apply", "-", "dry-run", "true"},
		{"policies apply --keep=false a", "policies apply", "a", "keep", "false"},
		{"policies apply --keep=Yes a", "policies apply", "a", "keep", "true"},
		{"policies apply --keep no", "policies apply", "no", "keep", "true"},
		{"block --from - --name drop", "block", "", "from", "-"},
		{"grant acme --policy m 5", "grant", "acme 5", "policy", "m"},
		{"grant --policy m -- -acme -5", "grant", "-acme -5", "policy", "m"},
		{"top --count -1", "top", "", "count", "-1"},
		{"explain --client=-h", "explain", "", "client", "-h"},
		{"explain status", "explain", "status", "json", "false"},
		{"--url node1 clients get list", "clients get", "list", "url", "node1"},
		{"--dir backup --redirect", "", "", "dir", "backup"},
		{"--shutdown-delay=1s --addr=", "", "", "addr", ""},
		{"health --ready=off --admin-addr :1", "health", "", "admin-addr", ":1"},
	} {
		c, err := parseOnly(strings.Fields(test.line))
		if err != nil {
			t.Errorf("%s: %v", test.line, err)
			continue
		}
		got := []string{c.command.name, strings.Join(c.words, " "), c.flags.Lookup(test.flag).Value.String()}
		if !slices.Equal(got, []string{test.command, test.words, test.value}) {
			t.Errorf("%s: got %q", test.line, got)
		}
	}
}

func TestMistakesShowNoSecret(t *testing.T) {
	for line, want := range map[string]string{
		"hunter2":                             "the first word after rlserver must be a flag, init, check,",
		"hunter2 --nosuch":                    "the first word after rlserver",
		"''":                                  "word after rlserver must be a flag",
		"--password my hunter2":               "word 3 after rlserver is not a flag",
		"--redirect hunter2 --nosuch":         "write a boolean value as --flag=false",
		"-- hunter2":                          "word 2 after rlserver is not a flag",
		"check --password my hunter2":         "word 4 after rlserver is not a flag",
		"health hunter2":                      "word 2 after rlserver is not a flag",
		"help hunter2":                        "no command has this name",
		"-password=hunter2":                   "with two dashes\nDid you mean --password?",
		"-phunter2":                           "with two dashes",
		"--password my -hunter2":              "with two dashes",
		"-http-addr hunter2":                  "with two dashes\nDid you mean --http-addr?",
		"---password=hunter2":                 "with two dashes",
		"--=hunter2":                          "with two dashes",
		"'--password hunter2'":                "with two dashes",
		"--pasword=hunter2":                   "unknown flag: --pasword\nDid you mean --password?",
		"--max-key --password=hunter2":        "--max-key has no value",
		"--dir --password hunter2":            "--dir has no value",
		"status -url=http://a:hunter2@b":      "with two dashes\nDid you mean --url?",
		"status --timeout --url=a:hunter2@b":  "--timeout has no value",
		"status --user --url a:hunter2@b":     "--user has no value",
		"clients --password hunter2":          "unknown flag: --password",
		"clients lsit --password hunter2":     `got "lsit"`,
		"clients set a -add-key-file=hunter2": "with two dashes",
		"grant acme -5 --policy m":            "with two dashes",
	} {
		words := splitQuoted(line)
		got := runIn(t.Context(), Process{}, words[0], words[1:]...)
		if got.code != 1 || got.stdout != "" || !strings.Contains(got.stderr, want) || strings.Contains(got.stderr, "unter2") {
			t.Errorf("%s: got %+v, want %q", line, got, want)
		}
	}
}

func TestCompletionShowsPlainDescriptions(t *testing.T) {
	runWith(t, "__complete check --max-k").has(t, 0, "--max-key\tmaximum key length in bytes\n")
	runWith(t, "__complete top --use").has(t, 0, "--user\tuser name;")
}
