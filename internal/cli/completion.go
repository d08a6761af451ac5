package cli

import (
	"context"
	"flag"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlserver/rlserver/internal/config"
)

const completionHelp = `SHELL is bash, zsh or fish. The script lets the Tab key complete commands, flags
and files. The Linux packages install it for you. bash also needs its package
bash-completion.

Examples:
  source <(rlserver completion bash)
  source <(rlserver completion zsh)
  rlserver completion fish | source
`

type shell struct {
	name        string
	writeScript func(*cobra.Command, io.Writer) error
}

func shells() []shell {
	return []shell{
		{"bash", func(tree *cobra.Command, w io.Writer) error { return tree.GenBashCompletionV2(w, true) }},
		{"zsh", (*cobra.Command).GenZshCompletion},
		{"fish", func(tree *cobra.Command, w io.Writer) error { return tree.GenFishCompletion(w, true) }},
	}
}

func shellNames() (names []string) {
	for _, s := range shells() {
		names = append(names, s.name)
	}
	return names
}

func printCompletion(_ context.Context, c *call) error {
	for _, s := range shells() {
		if s.name == strings.Join(c.words, " ") {
			return s.writeScript(completionTree(), c.Stdout)
		}
	}
	return c.wrongArguments(oneOf(shellNames()))
}

// complete answers the question that a script of rlserver completion asks at each Tab.
func complete(args []string, p Process) int {
	tree := completionTree()
	tree.SetArgs(args)
	tree.SetOut(p.Stdout)
	tree.SetErr(p.Stderr)
	return Report(p.Stderr, tree.Execute())
}

// completionTree describes the table of commands to cobra, which only completes them. It cannot parse them, because
// it refuses a long flag with one dash, and released command lines may have those.
func completionTree() *cobra.Command {
	root := &cobra.Command{Use: "rlserver", CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true}}
	addSettings(root)
	addMembers(root, "")
	return root
}

func addMembers(parent *cobra.Command, prefix string) {
	for _, cmd := range commandsIn(prefix) {
		if cmd.inCobra {
			continue
		}
		member := &cobra.Command{
			Use: strings.TrimPrefix(cmd.name, prefix), Short: cmd.summary, ValidArgs: cmd.choices,
			Run: func(*cobra.Command, []string) {}, // cobra hides a command without it
		}
		addFlags(member, cmd.allFlags())
		if cmd.settings {
			addSettings(member)
		}
		addMembers(member, cmd.name+" ")
		parent.AddCommand(member)
	}
}

func addSettings(to *cobra.Command) {
	for _, group := range config.FlagGroups() {
		addFlags(to, group.Flags)
	}
}

func addFlags(to *cobra.Command, flags []*flag.Flag) {
	for _, f := range flags {
		plain := *f
		_, plain.Usage = flag.UnquoteUsage(f)
		to.Flags().AddGoFlag(&plain)
	}
}
