// Package cli has the subcommands of rlserver. Each is a function of its arguments and streams, so
// that it can be tested without a process.
package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// Process is what a subcommand may use of its process.
type Process struct {
	Version        string
	LookupEnv      func(name string) (string, bool)
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Interactive means that a person sees Stderr, and can answer on Stdin.
	Interactive bool

	// Dial connects to the server. nil means the operating system's network.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// SaveMemory, unless it is nil, makes the garbage collector run sooner. A command calls it before it keeps much
	// data without pointers, which is cheap to collect.
	SaveMemory func()

	// tick is time.Tick if it is nil.
	tick ticker

	// dialSite connects to the site of rlserver verify. Run sets it.
	dialSite func(ctx context.Context, network, addr string) (net.Conn, error)
}

type ticker func(interval time.Duration) <-chan time.Time

func (p Process) getenv(name string) string {
	value, _ := p.LookupEnv(name)
	return value
}

// Run executes the subcommand that args[0] names, and returns its exit code. If there is no such
// subcommand, it does nothing, and found is false.
func Run(ctx context.Context, args []string, p Process) (code int, found bool) {
	if len(args) > 0 && args[0] == cobra.ShellCompRequestCmd {
		return complete(args, p), true
	}
	cmd, rest := findCommand("", args)
	if cmd == nil {
		return 0, false
	}
	if p.tick == nil {
		p.tick = time.Tick
	}
	p.dialSite = p.Dial
	if p.Dial == nil {
		p.Dial, p.dialSite = new(net.Dialer).DialContext, dialAsVisitor
	}
	c := newCall(cmd, rest, p)
	return c.report(c.nameVariables(c.execute(ctx))), true
}

// findCommand returns the command with the longest name that consists of prefix and the first args, or nil.
func findCommand(prefix string, args []string) (_ *command, rest []string) {
	for _, cmd := range commandsIn(prefix) {
		if len(args) == 0 || cmd.name != prefix+args[0] {
			continue
		}
		if member, rest := findCommand(cmd.name+" ", args[1:]); member != nil {
			return member, rest
		}
		return cmd, args[1:]
	}
	return nil, nil
}

// commandsIn returns the commands whose names consist of prefix and one more word.
func commandsIn(prefix string) []*command {
	return slices.DeleteFunc(commands(), func(cmd *command) bool {
		word, ok := strings.CutPrefix(cmd.name, prefix)
		return !ok || strings.Contains(word, " ")
	})
}

// Report prints err, if it is not nil, and returns the exit code for it.
func Report(stderr io.Writer, err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintf(stderr, "rlserver: %v\n", err)
	return 1
}
