package server_test

import (
	"net"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestStartIsReportedToSystemd plays systemd for a node and a gateway whose peers are down.
// Each must end the start, and survive a reload that follows at once.
func TestStartIsReportedToSystemd(t *testing.T) {
	t.Parallel()
	bus, peers := servertest.FreeAddr(t), servertest.FreeAddr(t)+","+servertest.FreeAddr(t)
	secret := servertest.WriteFile(t, "secret", "a secret for the cluster of the test")
	for _, flags := range [][]string{
		{"--bus-addr", bus, "--peers", bus + "," + peers, "--bootstrap-expect", "3", "--cluster-secret-file", secret},
		{"--role", "gateway", "--join", peers, "--gateway-secret-file", secret},
	} {
		socket := filepath.Join(t.TempDir(), "n")
		systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = systemd.Close() })
		cmd := harness.ServerCommand(t, "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json")
		cmd.Args = append(cmd.Args, flags...)
		server := &harness.Server{Log: harness.NewServerLog()}
		cmd.Env, cmd.Stderr = append(cmd.Env, "NOTIFY_SOCKET="+socket), server.Log
		server.Process = servertest.Start(t, cmd)

		_ = systemd.SetReadDeadline(time.Now().Add(servertest.Timeout))
		message := make([]byte, 100)
		if n, err := systemd.Read(message); string(message[:max(n, 0)]) != "READY=1" {
			t.Fatalf("systemd got %q, %v:\n%s", message[:max(n, 0)], err, server.Log)
		}
		server.Signal(t, syscall.SIGHUP)
		server.ExpectLog(t, "users reloaded")
	}
}
