package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlserver/rlserver/node/config"
)

// overviewTemplate is cobra's template for rlserver help. Its text also begins that of rlserver --help.
const overviewTemplate = `rlserver: {{.Root.Short}}

Usage:
  rlserver [flags]          run the server
  rlserver COMMAND [flags]  run one of the commands below
{{range $topic := .Root.Groups}}
{{.Title}}:
{{range $.Root.Commands}}{{if eq .GroupID $topic.ID}}  {{rpad .Annotations.brief 25}} {{.Short}}
{{end}}{{end}}{{end}}`

// helpTemplate is cobra's template for the help of a subcommand or a group.
const helpTemplate = `{{.CommandPath}}: {{.Short}}

{{if .HasSubCommands}}Usage:
{{range .Commands}}  {{rpad .UseLine 38}} {{.Short}}
{{end}}
Each command lists its flags with --help.
{{else}}Usage: {{.UseLine}}
{{end}}
{{.Long}}`

// describe gives cobra the texts for the templates. c.flags must have only the command's own flags.
func (c *call) describe() {
	row := c.command
	args := row.args
	if row.define == nil || strings.Contains(args, " ") {
		args = "..."
	}
	c.cobra.Annotations = map[string]string{"brief": c.cobra.CommandPath() + " " + args}
	flags := config.FlagHelp("Flags", c.flags) + config.FlagHelp("Connection flags", c.connection)
	c.cobra.Long = row.help + flags + row.exits
	c.cobra.SetHelpTemplate(helpTemplate)
}

const helpHelp = `Examples:
  rlserver help
  rlserver help block
  rlserver help clients import
`

// showHelp replaces cobra's help command, which quotes an unknown name and then exits with 0.
func showHelp(_ context.Context, c *call) error {
	cmd, rest, err := c.cobra.Root().Find(c.words)
	switch {
	case err != nil:
		return err
	case len(c.words) == 0:
		fmt.Fprint(c.Stdout, cmd.UsageString(), "\nrlserver help COMMAND explains a command and its flags.\n",
			"rlserver --help also lists every setting of the server.\n")
		return nil
	case len(rest) > 0 && cmd.HasSubCommands():
		return fmt.Errorf("no command has this name; %s --help lists them%s", cmd.CommandPath(), suggestion(cmd, rest[0]))
	}
	return cmd.Help()
}

// commandOrFlags checks the arguments of rlserver itself. It quotes no word, which may be part of a secret.
func commandOrFlags(c *call) error {
	if beginsWithWord := len(c.words) > 0 && len(c.words) == len(c.args); !beginsWithWord {
		return onlyFlags(c)
	}
	return fmt.Errorf("unexpected argument: the first word after rlserver must be a flag, %s%s\n"+
		"rlserver help lists the commands, and rlserver --help the settings too",
		members(c.cobra), suggestion(c.cobra, c.words[0]))
}

// missingMember returns the error for the name of a group that none of its commands follows.
func missingMember(c *call) error {
	c.words = c.words[:min(len(c.words), 1)]
	return fmt.Errorf("%w%s", c.wrongArguments(members(c.cobra)), suggestion(c.cobra, strings.Join(c.words, "")))
}

// members lists the commands of a group, as in "a, b or c".
func members(group *cobra.Command) string {
	var names []string
	for _, member := range group.Commands() {
		if !member.Hidden {
			names = append(names, member.Name())
		}
	}
	return oneOf(names)
}

// suggestion returns a line that names the commands of a group which word may misspell, or "".
func suggestion(group *cobra.Command, word string) string {
	near := group.SuggestionsFor(word)
	if word == "" || len(near) == 0 {
		return ""
	}
	return "\nDid you mean " + strings.Join(near, " or ") + "?"
}

const readExits = `
Exit codes:
  0  done
  1  refused or failed
`

const writeExits = `
Exit codes:
  0  done
  1  refused or failed; nothing was changed
  2  the outcome is unknown: the request was sent but not confirmed
`

const policiesHelp = `Example:
  rlserver policies export > policies.yaml
  # Edit the file, preview the changes, then apply them.
  rlserver policies apply --dry-run policies.yaml
  rlserver policies apply policies.yaml
  rlserver policies list
`

const clientsHelp = `A record holds a client's tier, attributes, API keys and billing date.

Example:
  # Preview the changes, then make them.
  rlserver clients import --dry-run customers.csv
  rlserver clients import customers.csv
`

const envoyHelp = `A domain holds the limits for Envoy's calls to --grpc-addr. Policies apply too
if it has "policies: true".

Example:
  # Preview the changes, then apply them.
  rlserver envoy apply --dry-run ratelimit/config
  rlserver envoy apply ratelimit/config
`

const clusterHelp = `Examples:
  rlserver cluster drain n3
  rlserver cluster watch --url http://127.0.0.1:8379
  rlserver cluster recover --dir rlserver-data
`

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
