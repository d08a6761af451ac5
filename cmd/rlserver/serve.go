package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"

	"github.com/rlserver/rlserver/node"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/proxy"
	"github.com/rlserver/rlserver/proxy/envoy"
)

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
