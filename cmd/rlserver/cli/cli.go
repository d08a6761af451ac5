// Package cli has the command line of rlserver, which cobra parses. Each subcommand is a function of its
// arguments and streams, so that it can be tested without a process.
package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/spf13/cobra"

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
