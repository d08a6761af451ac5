// Package cli has the command line of rlserver, which cobra parses. Each subcommand is a function of its
// arguments and streams, so that it can be tested without a process.
// This package is not part of the API, and may change in any release.
package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/node/config"
)

// Process is what a subcommand may use of its process.
type Process struct {
	Version        string
	LookupEnv      func(name string) (string, bool)
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Serve runs the server, and returns its exit code. Only a command line without a subcommand needs it.
	Serve func(context.Context, *config.Config) int

	// Hidden has the process's own commands, which no help lists.
	Hidden []*cobra.Command

	// Dial connects to the server. nil means the operating system's network.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// SaveMemory, unless it is nil, makes the garbage collector run sooner. A command calls it before it keeps much
	// data without pointers, which is cheap to collect.
	SaveMemory func()

	// tick is time.Tick if it is nil.
	tick ticker

	// isTerminal is the function of this name if it is nil.
	isTerminal func(stream any) bool

	// dialSite connects to the site of rlserver verify. Run sets it.
	dialSite func(ctx context.Context, network, addr string) (net.Conn, error)
}

type ticker func(interval time.Duration) <-chan time.Time

func (p Process) getenv(name string) string {
	value, _ := p.LookupEnv(name)
	return value
}

// Run executes the command line args, which lacks the program's name, and returns the exit code.
func Run(ctx context.Context, args []string, p Process) int {
	if p.isTerminal == nil {
		p.isTerminal = isTerminal
	}
	if p.tick == nil {
		p.tick = time.Tick
	}
	p.dialSite = p.Dial
	if p.Dial == nil {
		p.Dial, p.dialSite = new(net.Dialer).DialContext, dialAsVisitor
	}
	t := newTree(args, p)
	t.root.AddCommand(p.Hidden...)
	return t.report(t.root.ExecuteContextC(ctx))
}

// Report prints err, if it is not nil, and returns the exit code for it.
func Report(stderr io.Writer, err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintf(stderr, "rlserver: %v\n", err)
	return 1
}

// tree is the table of commands as cobra sees it, for one command line.
type tree struct {
	root  *cobra.Command
	calls map[*cobra.Command]*call
}

func newTree(args []string, p Process) tree {
	root := &cobra.Command{
		SilenceErrors: true, SilenceUsage: true, // call.report prints the errors
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.SetArgs(append([]string{}, args...)) // for nil, cobra would read os.Args
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	t := tree{root: root, calls: map[*cobra.Command]*call{}}
	for _, row := range commands() {
		c := &call{Process: p, command: row, args: args, cobra: t.add(row)}
		c.connectToCobra()
		t.calls[c.cobra] = c
	}
	root.Long = config.Usage()
	root.SetUsageTemplate(overviewTemplate)
	root.SetHelpTemplate("{{.UsageString}}\n{{.Long}}")
	return t
}

// add returns a new command of cobra, below the one whose name lacks the row's last word.
func (t tree) add(row *command) *cobra.Command {
	path := strings.Fields(row.name)
	if len(path) == 0 {
		t.root.Use = "rlserver"
		return t.root
	}
	parent := t.find(path[:len(path)-1]...)
	cmd := &cobra.Command{}
	if row.name == "help" { // cobra's own command completes the names of the others
		t.root.InitDefaultHelpCmd()
		cmd = t.find("help")
	} else {
		parent.AddCommand(cmd)
	}
	cmd.Use = strings.TrimSpace(path[len(path)-1] + " " + row.args)
	cmd.GroupID = row.topic
	if row.topic != "" && !parent.ContainsGroup(row.topic) {
		parent.AddGroup(&cobra.Group{ID: row.topic, Title: row.topic})
	}
	return cmd
}

func (t tree) find(path ...string) *cobra.Command {
	cmd, _, _ := t.root.Find(path) // it fails only for a command without Args
	return cmd
}

// connectToCobra defines the flags, and tells cobra how to explain, check and run the command.
func (c *call) connectToCobra() {
	cmd := c.cobra
	cmd.Short = c.command.summary
	cmd.ValidArgs = c.command.choices
	cmd.SuggestionsMinimumDistance = 2
	c.flags = cmd.Flags()
	// These commands take no arguments, so that the first word is the mistake, whatever follows it.
	c.flags.SetInterspersed(!c.command.settings && c.command.define != nil)
	run := c.defineFlags()
	c.describe()
	c.flags.AddFlagSet(c.connection)
	if c.settings != nil {
		c.flags.AddFlagSet(c.settings.Flags())
	}
	cmd.DisableFlagsInUseLine = !c.flags.HasFlags()
	cmd.InitDefaultHelpFlag()
	// The completions would show the marks around the name of a flag's value.
	c.flags.VisitAll(func(f *pflag.Flag) { _, f.Usage = pflag.UnquoteUsage(f) })

	cmd.SetFlagErrorFunc(c.flagMistake)
	cmd.Args = func(_ *cobra.Command, words []string) error {
		c.words = words
		if err := c.flagMistake(cmd, nil); err != nil || c.command.check == nil {
			return err
		}
		return c.command.check(c)
	}
	cmd.RunE = func(*cobra.Command, []string) error { return c.nameVariables(c.execute(cmd.Context(), run)) }
}

// flagMistake is config.FlagMistake, with advice.
func (c *call) flagMistake(cmd *cobra.Command, err error) error {
	if err = config.FlagMistake(cmd.Flags(), c.args, err); err == nil {
		return nil
	}
	return fmt.Errorf("%w\n%s --help lists the flags", err, cmd.CommandPath())
}

// report prints the error of cmd, if any, and returns the exit code for it.
func (t tree) report(cmd *cobra.Command, err error) int {
	return cmp.Or(t.calls[cmd], t.calls[t.root]).report(err) // a hidden command has no row
}
