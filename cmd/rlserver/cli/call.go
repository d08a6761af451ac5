package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
)

// call is one run of a command.
type call struct {
	Process

	command *command
	cobra   *cobra.Command
	args    []string // the whole command line
	words   []string // the arguments other than flags

	// flags has the command's own flags while they are defined, and then also the two other kinds.
	flags      *pflag.FlagSet
	connection *pflag.FlagSet // those of server
	settings   *config.Config // nil unless the command takes the server's flags

	server adminClient
	json   bool
	yes    bool

	variables []string // the flags whose values came from the environment

	incomplete bool // go ahead while slots have no copy
	warned     bool // that counts are missing
}

// defineFlags adds the flags that the command's row asks for, and returns what runs once they are parsed.
func (c *call) defineFlags() action {
	cmd := c.command
	c.connection = config.NewFlagSet()
	if cmd.rights != "" {
		c.server.flags(c.connection)
	}
	if cmd.settings {
		c.settings = config.New()
	}
	if cmd.json {
		c.boolFlag(&c.json, "json", "print the server's response as JSON")
	}
	if cmd.asks {
		c.boolFlag(&c.yes, "yes", "confirm without being asked")
	}
	if cmd.exact {
		c.boolFlag(&c.incomplete, adminapi.IncompleteParameter, "go ahead although slots have no copy, because nodes have failed")
	}
	if cmd.define == nil {
		return func(context.Context) error { return missingMember(c) }
	}
	return cmd.define(c)
}

// execute calls run, with an open c.server if the command's row asks for that.
func (c *call) execute(ctx context.Context, run action) error {
	if rights := c.command.rights; rights != "" {
		if err := c.readVariables(); err != nil {
			return err
		}
		if err := c.server.open(c, rights); err != nil {
			return err
		}
		defer c.server.close()
	}
	return run(ctx)
}

// pause waits for the interval. It fails if ctx ends first.
func (c *call) pause(ctx context.Context, interval time.Duration) error {
	select {
	case <-c.tick(interval):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// oneOf joins two or more words as in "a, b or c".
func oneOf(words []string) string {
	last := len(words) - 1
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

func (c *call) boolFlag(value *bool, name, usage string) {
	config.BoolVar(c.flags, value, name, usage)
}

// formatFlags adds --format, and --json as another way to choose the format asJSON. The first of formats is the
// default. It returns a function that reads the choice once the flags are parsed.
func (c *call) formatFlags(asJSON string, formats ...string) func() (string, error) {
	given := c.flags.String("format", formats[0], "`format` of the output: "+oneOf(formats))
	c.boolFlag(&c.json, "json", "the same as --format "+asJSON)
	return func() (string, error) {
		switch format := strings.ToLower(*given); {
		case !slices.Contains(formats, format):
			return "", fmt.Errorf("--format must be %s, got %q", oneOf(formats), *given)
		case !c.json:
			return format, nil
		case c.isSet("format") && format != asJSON:
			return "", fmt.Errorf("--json contradicts --format %s; give only one of them", format)
		}
		return asJSON, nil
	}
}

// isSet reports whether a flag was on the command line.
func (c *call) isSet(name string) bool { return c.flags.Changed(name) }

// wrongArguments returns the error for arguments other than those that want describes.
func (c *call) wrongArguments(want string) error {
	if len(c.words) > 0 {
		want += fmt.Sprintf(", got %q", strings.Join(c.words, " "))
	}
	return fmt.Errorf("want %s; see %s --help", want, c.cobra.CommandPath())
}

// errPrinted makes a subcommand exit with 1. Its output has already said why.
var errPrinted = errors.New("see the output")

// report prints the command's error, if any, and returns the exit code for it.
func (c *call) report(err error) int {
	switch {
	case errors.Is(err, errPrinted):
		return 1
	case err == nil || c.command.plainErrors:
		return Report(c.Stderr, err)
	}
	fmt.Fprintf(c.Stderr, "rlserver %s: %v\n", strings.ReplaceAll(c.command.name, " ", ": "), err)
	if errors.Is(err, policy.ErrOutcomeUnknown) {
		return 2
	}
	if c.command.reassures {
		fmt.Fprintln(c.Stderr, "Nothing was changed")
	}
	return 1
}

// warn prints each warning after prefix.
func (c *call) warn(prefix string, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintf(c.Stderr, "warning: %s%s\n", prefix, input.Visible(warning))
	}
}

// withIncomplete adds --incomplete to a query.
func (c *call) withIncomplete(query url.Values) url.Values {
	if c.incomplete {
		query.Set(adminapi.IncompleteParameter, "true")
	}
	return query
}

// warnIncomplete prints the server's first warning that counts are missing. warning may be empty.
func (c *call) warnIncomplete(warning string) {
	if warning != "" && !c.warned {
		c.warned = true
		c.warn("", []string{warning})
	}
}

// show sends q and decodes the response as adminClient.decode does. Then it prints it with asText, or as JSON.
func (c *call) show(ctx context.Context, q request, proof string, result any, asText func()) error {
	response, err := c.server.decode(ctx, q, proof, result)
	if err != nil {
		return err
	}
	c.printResponse(response, asText)
	return nil
}

// printResponse prints a decoded response with asText, or as JSON.
func (c *call) printResponse(response []byte, asText func()) {
	if !c.json {
		asText()
		return
	}
	var indented bytes.Buffer
	_ = json.Indent(&indented, bytes.TrimSpace(response), "", "  ") // decode has checked the syntax
	for line := range strings.SplitSeq(indented.String(), "\n") {
		fmt.Fprintln(c.Stdout, escapeUnprintable(line))
	}
}
