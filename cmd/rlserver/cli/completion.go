package cli

import (
	"context"
	"strings"
)

const completionHelp = `SHELL is bash, zsh or fish. The script lets the Tab key complete commands, flags
and files. The Linux packages install it for you. bash also needs its package
bash-completion.

Examples:
  source <(rlserver completion bash)
  source <(rlserver completion zsh)
  rlserver completion fish | source
`

func shellNames() []string { return []string{"bash", "zsh", "fish"} }

// printCompletion replaces cobra's command, which exits with 0 for an unknown shell.
func printCompletion(_ context.Context, c *call) error {
	root := c.cobra.Root()
	switch strings.Join(c.words, " ") {
	case "bash":
		return root.GenBashCompletionV2(c.Stdout, true)
	case "zsh":
		return root.GenZshCompletion(c.Stdout)
	case "fish":
		return root.GenFishCompletion(c.Stdout, true)
	}
	return c.wrongArguments(oneOf(shellNames()))
}
