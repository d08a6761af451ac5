package main

import (
	"context"
	"log/slog"
	"os"

	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/entrance/envoy"
	"github.com/rlserver/rlserver/internal/node"
)

// serve runs a node until ctx ends, a client sends SHUTDOWN, or the node fails. It does
// not call Close, because after a fatal error the process must exit even if the disk hangs.
func serve(ctx context.Context, cfg *config.Config, platform node.Platform, hangup <-chan os.Signal, log *slog.Logger) error {
	// Start ignores the cancellation of ctx, so that SIGINT or SIGTERM during the start leads to an
	// orderly stop afterwards, not to an error.
	n, err := node.Start(context.WithoutCancel(ctx), cfg, node.Options{
		Logger: log, Version: version, Platform: platform, ExitsOnFailure: true,
		Hooks:    node.Hooks{Memory: collectorHook(os.Getenv), EventLoops: reserveProcs},
		NewEnvoy: func(c node.EnvoyConfig) node.Envoy { return envoy.New(envoy.Config(c)) },
	})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, n.Stop)()
	running := n.Running()
	go reloadOnHangup(n, hangup)
	if cfg.HugePages {
		go useHugePages(running)
	}
	return n.Wait()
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
