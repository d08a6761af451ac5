// Command rlserver is a rate limiter that speaks the Redis protocol.
//
// The server itself is in internal/node, its flags are in internal/config, and the subcommands are
// in internal/cli. This package adds all process-wide concerns: signals, logging and Go runtime
// settings.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/rlserver/rlserver/internal/cli"
	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/node"
)

func main() { os.Exit(runOn(withFaults(node.SystemPlatform()))) }

// runOn installs the signal handlers, runs the program and returns its exit code.
func runOn(platform node.Platform) int {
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
	process := cli.Process{Version: fullVersion(), LookupEnv: lookupEnv, Stdin: os.Stdin, Stdout: stdout, Stderr: stderr}
	process.Interactive = cli.AreTerminals(os.Stdin, stderr)
	if gogc, _ := lookupEnv("GOGC"); gogc == "" {
		process.SaveMemory = func() { debug.SetGCPercent(25) }
	}
	if code, found := cli.Run(ctx, args, process); found {
		return code
	}
	first, rest := "", args
	if len(args) > 0 {
		first, rest = args[0], args[1:]
	}
	switch {
	case first == "docs":
		return cli.Report(stderr, writeDocs(rest, stdout))
	case first != "" && first[0] != '-' && !slices.ContainsFunc(rest, cli.IsHelpFlag):
		return cli.Report(stderr, cli.UnknownCommand(first))
	}
	var help strings.Builder
	cfg, err := config.Parse(args, lookupEnv, &help)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, cli.Overview(), "\n", &help)
		return 0
	case err != nil:
		return cli.Report(stderr, err)
	case cfg.PrintVersion:
		code, _ := cli.Run(ctx, []string{"version"}, process)
		return code
	}
	log := openLog(stderr, cfg.LogFormat, &cfg.LogLevel)
	return log.close(serve(ctx, cfg, platform, hangup, log.Logger))
}
