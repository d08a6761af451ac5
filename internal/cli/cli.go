// Package cli has the subcommands of rlserver. Each is a function of its arguments and streams, so
// that it can be tested without a process.
package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"
)

// Process is what a subcommand may use of its process.
type Process struct {
	LookupEnv      func(name string) (string, bool)
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Dial connects to the server of --url. nil means the operating system's network.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

func (p Process) getenv(name string) string {
	value, _ := p.LookupEnv(name)
	return value
}

func (p Process) shell() shell { return shell{p.getenv, p.Stdin, p.Stdout, p.Dial} }

// subcommand gets the arguments after its name, and returns its exit code.
type subcommand func(ctx context.Context, args []string, p Process) int

// subcommands returns all subcommands by name. internal/config lists them for rlserver --help.
func subcommands() map[string]subcommand {
	return map[string]subcommand{
		"status":  remoteCommand("status", "@read", (*remote).status),
		"top":     remoteCommand("top", "@read", (*remote).top),
		"explain": remoteCommand("explain", "@read", (*remote).explain),
		"block":   remoteCommand("block", "@admin", (*remote).block),
		"unblock": remoteCommand("unblock", "@admin", (*remote).unblock),
		"reset":   remoteCommand("reset", "@admin", (*remote).reset),
		"grant":   remoteCommand("grant", "@clients or @admin", (*remote).grant),
		"inspect": func(_ context.Context, args []string, p Process) int {
			return Report(p.Stderr, inspect(args, p.Stdout))
		},
		"health": func(ctx context.Context, args []string, p Process) int {
			return Report(p.Stderr, checkHealth(ctx, args, p.LookupEnv, p.Stdout))
		},
		"cluster": func(ctx context.Context, args []string, p Process) int {
			return Report(p.Stderr, clusterCommand(ctx, args, p.getenv, p.Stdout, p.Stderr))
		},
		"policies": func(ctx context.Context, args []string, p Process) int {
			return policiesCommand(ctx, args, p.shell(), p.Stderr)
		},
		"envoy": func(ctx context.Context, args []string, p Process) int {
			return envoyCommand(ctx, args, p.shell(), time.Tick, p.Stderr)
		},
		"clients": func(ctx context.Context, args []string, p Process) int {
			return clientsCommand(ctx, args, p.shell(), time.Tick, p.Stderr)
		},
		"backup": func(ctx context.Context, args []string, p Process) int {
			return exitCode("backup", runBackup(ctx, args, p), p.Stderr)
		},
		"restore": func(ctx context.Context, args []string, p Process) int {
			return exitCode("restore", runRestore(ctx, args, p, time.Now, time.Tick), p.Stderr)
		},
		"replay": func(ctx context.Context, args []string, p Process) int {
			return exitCode("replay", runReplay(ctx, args, p), p.Stderr)
		},
		"usage": func(ctx context.Context, args []string, p Process) int {
			return exitCode("usage", runUsage(ctx, args, p.shell()), p.Stderr)
		},
	}
}

// Run executes the subcommand that args[0] names, and returns its exit code. If there is no such
// subcommand, it does nothing, and found is false.
func Run(ctx context.Context, args []string, p Process) (code int, found bool) {
	if len(args) == 0 {
		return 0, false
	}
	run, found := subcommands()[args[0]]
	if !found {
		return 0, false
	}
	return run(ctx, args[1:], p), true
}

// Report prints err, if it is not nil, and returns the exit code for it.
func Report(stderr io.Writer, err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintf(stderr, "rlserver: %v\n", err)
	return 1
}
