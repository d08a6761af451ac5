// Command rlserver is a rate limiter that speaks the Redis protocol.
//
// The server itself is in node, its flags are in node/config, and the subcommands are
// in cmd/rlserver/cli. This package adds all process-wide concerns: signals, logging and Go runtime
// settings.
package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rlserver/rlserver/cmd/rlserver/cli"
	"github.com/rlserver/rlserver/node"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/proxy"
	"github.com/rlserver/rlserver/proxy/envoy"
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

// serve runs a node until ctx ends, a client sends SHUTDOWN, or the node fails. It does
// not call Close, because after a fatal error the process must exit even if the disk hangs.
func serve(ctx context.Context, cfg *config.Config, platform node.Platform, hangup <-chan os.Signal, log *slog.Logger) error {
	// Start ignores the cancellation of ctx, so that SIGINT or SIGTERM during the start leads to an
	// orderly stop afterwards, not to an error.
	n, err := node.Start(context.WithoutCancel(ctx), cfg, node.Options{
		Logger: log, Version: version, Platform: platform, ExitsOnFailure: true,
		Hooks:    node.Hooks{Memory: collectorHook(os.Getenv), EventLoops: reserveProcs},
		NewEnvoy: func(c proxy.Config) node.Envoy { return envoy.New(c) },
	})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, n.Stop)()
	running := n.Running()
	go reloadOnHangup(n, hangup)
	if err := notifySystemd(os.Getenv("NOTIFY_SOCKET")); err != nil {
		log.Warn("systemd has not learned of the start", "error", err)
	}
	if cfg.HugePages {
		go useHugePages(running)
	}
	return n.Wait()
}

// notifySystemd ends the start of a unit with Type=notify. The node need not be ready for that, because
// its peers may be started only afterwards.
func notifySystemd(socket string) error {
	if socket == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return err
	}
	_, err = conn.Write([]byte("READY=1"))
	return errors.Join(err, conn.Close())
}

func reloadOnHangup(n *node.Node, hangup <-chan os.Signal) {
	for {
		select {
		case <-hangup:
			_ = n.Reload() // the node logs the error
		case <-n.Running().Done():
			return
		}
	}
}
