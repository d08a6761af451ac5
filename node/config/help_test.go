package config

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestEveryFlagIsInOneGroup(t *testing.T) {
	fs, groups := New().flagSet, map[string]int{}
	for _, topic := range flagTopics() {
		for name := range strings.FieldsSeq(topic.names) {
			groups[name]++
			if fs.Lookup(name) == nil {
				t.Errorf("group %q lists the unknown flag --%s", topic.title, name)
			}
		}
	}
	fs.VisitAll(func(f *pflag.Flag) {
		if n := groups[f.Name]; n != 1 {
			t.Errorf("--%s appears %d times in flagTopics, want once", f.Name, n)
		}
	})
}

// Every rlserver command among the examples of --help is a valid configuration.
func TestHelpExamples(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"app.secret": "a password", "cluster.secret": "the secret of the cluster", "rlserver.conf": "max-memory 64mb",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, examples, ok := strings.Cut(strings.ReplaceAll(usageHeader, "\\\n", ""), "Examples:")
	if !ok {
		t.Fatal("--help has no examples")
	}
	for line := range strings.Lines(examples) {
		if args, ok := strings.CutPrefix(line, "  rlserver"); ok {
			mustParse(t, strings.Fields(strings.TrimPrefix(args, " check"))...)
		}
	}
}
