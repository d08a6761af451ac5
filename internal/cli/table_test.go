package cli

import (
	"strings"
	"testing"
)

// Every row has a help with an example within 80 columns, is listed, and refuses an unknown flag.
func TestEveryCommand(t *testing.T) {
	for _, cmd := range commands() {
		words := strings.Fields(cmd.name)
		run := func(args ...string) outcome { return runIn(t.Context(), Process{}, words[0], args...) }
		help := run(append(words[1:], "--help")...)
		help.expect(t, 0, "\nExample", "")
		for line := range strings.SplitSeq(help.stdout, "\n") {
			if len(line) > lineWidth {
				t.Errorf("%s --help: line has %d columns: %s", cmd.name, len(line), line)
			}
		}
		if !strings.Contains(Overview(), "\n  rlserver "+words[0]+" ") || !strings.Contains(run("-h").stdout, cmd.summary) {
			t.Errorf("%s is not listed", cmd.name)
		}
		if got := run(append(words[1:], "--nonsense")...); got.code != 1 || !strings.Contains(got.stderr, "-nonsense") {
			t.Errorf("%s --nonsense: %+v", cmd.name, got)
		}
	}
}
