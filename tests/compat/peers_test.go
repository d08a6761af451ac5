package compat

import (
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// peer is one of the two servers that are compared.
type peer struct{ network, addr string }

func (p peer) dial(t *testing.T) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout(p.network, p.addr, 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// startRedis starts redis-server on a Unix socket, so that it needs no free port.
func startRedis(t *testing.T, args ...string) peer {
	t.Helper()
	servertest.Need(t, "redis-server", "--version")
	dir := t.TempDir()
	p := peer{"unix", filepath.Join(dir, "s")}
	servertest.Start(t, exec.Command("redis-server",
		append([]string{"--port", "0", "--unixsocket", p.addr, "--save", "", "--databases", "1", "--dir", dir, "--logfile", "log"}, args...)...))
	deadline, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	for tick := time.NewTicker(10 * time.Millisecond); ; {
		conn, err := net.Dial(p.network, p.addr)
		if err == nil {
			conn.Close()
			tick.Stop()
			return p
		}
		select {
		case <-deadline.Done():
			t.Fatalf("redis-server does not listen: %v", err)
		case <-tick.C:
		}
	}
}

func startServer(t *testing.T, args ...string) peer {
	t.Helper()
	return peer{"tcp", harness.StartServer(t, args...).Addr}
}
