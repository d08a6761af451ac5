package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
)

const sentinels = 3

// startSentinels gives t a Redis with a replica, both with append-only files, and three sentinels.
func (b *bench) startSentinels(ctx context.Context, t *target) error {
	primary, err := b.start(ctx, redis, append(appendOnly(), "--repl-diskless-sync-delay", "0")...)
	if err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(primary.addr)
	replica, err := b.start(ctx, redis, append(appendOnly(), "--replicaof", host, port)...)
	if err != nil {
		return err
	}
	t.servers, t.replicas = []*process{primary}, []*process{replica}
	if err := primary.waitFor(ctx, contains("state=online"), "INFO", "replication"); err != nil {
		return err
	}
	for i := range sentinels {
		file := filepath.Join(filepath.Dir(primary.log), fmt.Sprintf("sentinel%d.conf", i))
		if err := os.WriteFile(file, fmt.Appendf(nil, "sentinel monitor bench %s %s 2\n", host, port), 0o600); err != nil {
			return err
		}
		p, err := start(ctx, b.dir, b.programs[redis], func(_, host, port string) []string {
			return []string{file, "--sentinel", "--bind", host, "--port", port}
		})
		if err != nil {
			return err
		}
		b.running, t.replicas = append(b.running, p), append(t.replicas, p)
	}
	if t.setup != nil {
		_, err = query(ctx, primary.addr, t.setup...)
	}
	return err
}
