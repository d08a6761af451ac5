// Command rlserver is a rate limiter that speaks the Redis protocol.
//
// The server itself is in node, its flags are in node/config, and the subcommands are
// in cmd/rlserver/cli. This package adds all process-wide concerns: signals, logging and Go runtime
// settings.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rlserver/rlserver/cmd/rlserver/cli"
	"github.com/rlserver/rlserver/node"
	"github.com/rlserver/rlserver/node/config"
)

func main() { os.Exit(runOn(withFaults(node.SystemPlatform()))) }

// runOn installs the signal handlers, runs the program and returns its exit code.
func runOn(platform node.Platform) int {
	cobra.EnableCommandSorting = false // the help keeps the order of the table
	cobra.MousetrapHelpText = ""       // on Windows, a double click starts the server
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	signal.Ignore(syscall.SIGPIPE) // otherwise the server would die when the reader of its log exits
	return run(ctx, platform, os.Args[1:], os.LookupEnv, hangup, os.Stdout, os.Stderr)
}

// run executes a subcommand or the server, and returns the exit code. Canceling ctx stops the
// server, and a signal on hangup reloads its users and certificates.
func run(ctx context.Context, platform node.Platform, args []string, lookupEnv func(string) (string, bool), hangup <-chan os.Signal, stdout, stderr io.Writer) int {
	process := cli.Process{
		Version: fullVersion(), LookupEnv: lookupEnv, Stdin: os.Stdin, Stdout: stdout, Stderr: stderr,
		Hidden: []*cobra.Command{docsCommand()},
		Serve: func(ctx context.Context, cfg *config.Config) int {
			log := openLog(stderr, cfg.LogFormat, &cfg.LogLevel)
			return log.close(serve(ctx, cfg, platform, hangup, log.Logger))
		},
	}
	if gogc, _ := lookupEnv("GOGC"); gogc == "" {
		process.SaveMemory = func() { debug.SetGCPercent(25) }
	}
	return cli.Run(ctx, args, process)
}
