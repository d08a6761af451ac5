package cli

import (
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/config"
)

// Overview begins the text of rlserver --help, with one line for each subcommand or group.
func Overview() string {
	var text strings.Builder
	text.WriteString(`rlserver: a rate limiter that speaks the Redis protocol

Usage:
  rlserver [flags]          run the server
  rlserver check [flags]    validate the configuration and its files, then exit
`)
	for _, cmd := range commandsIn("") {
		args := cmd.args
		if cmd.define == nil || strings.Contains(args, " ") {
			args = "..."
		}
		fmt.Fprintf(&text, "  rlserver %-16s %s\n", cmd.name+" "+args, cmd.summary)
	}
	return text.String() + "\nEach command from health on has its own --help.\n\n"
}

func (cmd *command) usage() string {
	if cmd.rawArgs {
		return "rlserver " + cmd.name + " " + cmd.args
	}
	return strings.TrimSpace("rlserver " + cmd.name + " [flags] " + cmd.args)
}

func (c *call) printHelp() {
	w, cmd := c.Stdout, c.command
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
	if !cmd.rawArgs {
		fmt.Fprint(w, "\nFlags:\n")
		c.flags.VisitAll(func(f *flag.Flag) { config.PrintFlag(w, f) })
	}
	fmt.Fprint(w, cmd.exits)
}

// UnknownCommand returns the error for a first word that is no command. It does not quote the word, which may be
// part of a secret.
func UnknownCommand(word string) error {
	names := append([]string{"check"}, wordsIn("")...)
	return fmt.Errorf("unexpected argument: the first word after rlserver must be a flag, %s%s\n"+
		"rlserver --help lists the commands and the settings", oneOf(names), suggestion(word, names))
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
