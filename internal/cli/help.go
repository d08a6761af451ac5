package cli

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/config"
)

// topic is a heading of the overview, with the space-separated names of its commands.
type topic struct{ title, names string }

// topics has each command whose name is one word, once.
func topics() []topic {
	return []topic{
		{"Set up", "init check verify"},
		{"Write limits", "policies envoy replay"},
		{"Serve customers", "clients usage grant"},
		{"Watch", "status health top explain history"},
		{"Intervene", "block unblock exempt unexempt reset undo"},
		{"Maintain", "cluster backup restore inspect"},
		{"This program", "help version completion"},
	}
}

// Overview is the text of rlserver help, with one line for each subcommand or group. It also begins that of --help.
func Overview() string {
	var text strings.Builder
	text.WriteString(`rlserver: a rate limiter that speaks the Redis protocol

Usage:
  rlserver [flags]          run the server
  rlserver COMMAND [flags]  run one of the commands below
`)
	for _, topic := range topics() {
		fmt.Fprintf(&text, "\n%s:\n", topic.title)
		for name := range strings.FieldsSeq(topic.names) {
			cmd, _ := findCommand("", []string{name})
			args := cmd.args
			if cmd.define == nil || strings.Contains(args, " ") {
				args = "..."
			}
			fmt.Fprintf(&text, "  rlserver %-16s %s\n", cmd.name+" "+args, cmd.summary)
		}
	}
	return text.String()
}

const helpHelp = `Examples:
  rlserver help
  rlserver help block
  rlserver help clients import
`

func showHelp(_ context.Context, c *call) error {
	if len(c.words) == 0 {
		fmt.Fprint(c.Stdout, Overview(), "\nrlserver help COMMAND explains a command and its flags.\n",
			"rlserver --help also lists every setting of the server.\n")
		return nil
	}
	cmd, rest := findCommand("", c.words)
	if cmd == nil {
		return fmt.Errorf("no command has this name; rlserver help lists them%s", suggestion(c.words[0], wordsIn("")))
	}
	if cmd.define == nil && len(rest) > 0 {
		return newCall(cmd, rest, c.Process).missingMember()
	}
	cmd.printHelp(c.Stdout)
	return nil
}

func (cmd *command) usage() string {
	flags := " "
	if cmd.settings || len(cmd.allFlags()) > 0 {
		flags = " [flags] "
	}
	return strings.TrimSpace("rlserver " + cmd.name + flags + cmd.args)
}

// allFlags returns the command's flags, without the server's.
func (cmd *command) allFlags() (flags []*flag.Flag) {
	if cmd.define != nil {
		c := newCall(cmd, nil, Process{})
		c.defineFlags()
		c.flags.VisitAll(func(f *flag.Flag) { flags = append(flags, f) })
	}
	return flags
}

func (cmd *command) printHelp(w io.Writer) {
	fmt.Fprintf(w, "rlserver %s: %s\n\n", cmd.name, cmd.summary)
	if cmd.define == nil {
		fmt.Fprintln(w, "Usage:")
		for _, member := range commandsIn(cmd.name + " ") {
			fmt.Fprintf(w, "  %-38s %s\n", member.usage(), member.summary)
		}
		fmt.Fprint(w, "\nEach command lists its flags with --help.\n\n", cmd.help, cmd.exits)
		return
	}
	fmt.Fprintf(w, "Usage: %s\n\n%s", cmd.usage(), cmd.help)
	flags := cmd.allFlags()
	var own, connection []*flag.Flag
	connects := slices.ContainsFunc(flags, func(f *flag.Flag) bool { return f.Name == "url" })
	for _, f := range flags {
		if connects && slices.Contains(connectionFlags(), f.Name) {
			connection = append(connection, f)
		} else {
			own = append(own, f)
		}
	}
	config.PrintFlags(w, "Flags", own)
	config.PrintFlags(w, "Connection flags", connection)
	fmt.Fprint(w, cmd.exits)
}

// UnknownCommand returns the error for a first word that is no command. It does not quote the word, which may be
// part of a secret.
func UnknownCommand(word string) error {
	names := wordsIn("")
	return fmt.Errorf("unexpected argument: the first word after rlserver must be a flag, %s%s\n"+
		"rlserver help lists the commands, and rlserver --help the settings too", oneOf(names), suggestion(word, names))
}

// wordsIn returns the last word of each of commandsIn(prefix).
func wordsIn(prefix string) (words []string) {
	for _, cmd := range commandsIn(prefix) {
		words = append(words, strings.TrimPrefix(cmd.name, prefix))
	}
	return words
}

// suggestion returns a line that names the command which word misspells, or "".
func suggestion(word string, names []string) string {
	if near := input.Nearest(word, names...); near != "" {
		return "\nDid you mean " + near + "?"
	}
	return ""
}

// IsHelpFlag reports whether word is --help in any spelling.
func IsHelpFlag(word string) bool {
	return slices.Contains([]string{"-h", "--h", "-help", "--help"}, word)
}

func asksForHelp(word string) bool { return word == "help" || IsHelpFlag(word) }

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
