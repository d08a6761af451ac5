package cli

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/node/config"
)

// Every row has a help with an example within 80 columns, is listed in the overview, and refuses an unknown flag.
func TestEveryCommand(t *testing.T) {
	overview := runIn(t.Context(), Process{}, "help").stdout
	for _, cmd := range commands()[1:] { // the first is the server
		words := strings.Fields(cmd.name)
		run := func(args ...string) outcome { return runIn(t.Context(), Process{}, words[0], args...) }
		help := run(append(words[1:], "--help")...)
		help.expect(t, 0, "\nExample", "")
		for line := range strings.SplitSeq(help.stdout, "\n") {
			if len(line) > lineWidth {
				t.Errorf("%s --help: line has %d columns: %s", cmd.name, len(line), line)
			}
		}
		if !strings.Contains(overview, "\n  rlserver "+words[0]+" ") || !strings.Contains(run("-h").stdout, cmd.summary) {
			t.Errorf("%s is not listed", cmd.name)
		}
		if got := runIn(t.Context(), Process{}, "help", words...); got != help {
			t.Errorf("help %s differs from --help: %+v", cmd.name, got)
		}
		if got := run(append(words[1:], "--nonsense")...); got.code != 1 || !strings.Contains(got.stderr, "-nonsense") {
			t.Errorf("%s --nonsense: %+v", cmd.name, got)
		}
	}
}

func TestOverviewFitsOnAScreen(t *testing.T) {
	got := runIn(t.Context(), Process{}, "help")
	if lines := strings.Count(got.stdout, "\n"); got.code != 0 || lines > 60 {
		t.Errorf("exit code %d, and %d lines", got.code, lines)
	}
	all := newTree(nil, Process{isTerminal: isTerminal}).root.Commands()
	if listed := strings.Count(got.stdout, "\n  rlserver ") - 2; listed != len(all) { // two lines of usage
		t.Errorf("%d of %d commands are listed", listed, len(all))
	}
	runIn(t.Context(), Process{}, "help", "blcok").has(t, 1, "Did you mean block?")
	runIn(t.Context(), Process{}, "help", "clients", "lsit").has(t, 1, "Did you mean list or set?")
}

func TestConnectionFlagsStandApart(t *testing.T) {
	own, connection, _ := strings.Cut(runIn(t.Context(), Process{}, "help", "top").stdout, "\nConnection flags:\n")
	if !strings.Contains(own, "\n  --count ") || strings.Contains(connection, "\n  --count ") {
		t.Errorf("--count is not among the command's own flags:\n%s", own)
	}
	var r adminClient
	fs := config.NewFlagSet()
	r.flags(fs)
	fs.VisitAll(func(f *pflag.Flag) {
		if !strings.Contains("\n"+connection, "\n  --"+f.Name+" ") {
			t.Errorf("--%s is not among the connection flags", f.Name)
		}
	})
}

func TestMistypedFlagGetsASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"top --cuont 3":                 "--count",
		"block mallory -frmo=a":         "--from",
		"policies apply --dry a.yaml":   "--dry-run",
		"status --password hunter2":     "--password-file",
		"check --max-memroy 1gb":        "--max-memory",
		"check --bus x":                 "--bus-addr or --bus-ca or --bus-cert or --bus-key",
		"health --raedy":                "--ready",
		"top --zebra":                   "",
		"top --timeout=soon":            "",
		"check --password --max-memroy": "",
	} {
		got := runWith(t, line)
		_, suggested, _ := strings.Cut(got.stderr, "Did you mean ")
		if suggested, _, _ = strings.Cut(suggested, "?"); suggested != want || strings.Contains(got.stderr, "hunter2") {
			t.Errorf("%s: got %+v, want %q", line, got, want)
		}
	}
}
