package clients

import (
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// startServer starts a server on a free port and returns its address, or its TLS address if flags
// disable plain TCP. When the test ends, the server must exit on SIGTERM without having logged an
// error.
func startServer(t *testing.T, flags ...string) string {
	t.Helper()
	dir := t.TempDir()
	s := servertest.New(serverDir, dir, append([]string{"--drain-timeout", "1s"}, flags...)...)
	s.Dir = dir
	p := servertest.Start(t, s.Cmd)
	select {
	case <-s.Ready:
		t.Cleanup(func() { stopServer(t, p, s.Log) })
		return s.Addr
	case <-p.Exited:
		t.Fatalf("rlserver ended: %v\n%s", p.Err, s.Log())
	case <-time.After(testTimeout):
		t.Fatalf("rlserver is not ready after %s\n%s", testTimeout, s.Log())
	}
	return ""
}

func stopServer(t *testing.T, p *servertest.Process, log func() string) {
	t.Helper()
	if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Errorf("rlserver exited before SIGTERM: %v", err)
	}
	select {
	case <-p.Exited:
	case <-time.After(testTimeout):
		t.Errorf("rlserver still runs %s after SIGTERM", testTimeout)
		return
	}
	if p.Err != nil || strings.Contains(log(), `"level":"ERROR"`) {
		t.Errorf("rlserver: %v\n%s", p.Err, log())
	}
}

// split is like net.SplitHostPort, but fails the test on an error.
func split(t *testing.T, addr string) (host, port string) {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	return host, port
}
