package client_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// testTimeout is a generous limit for operations that should finish immediately.
const testTimeout = 30 * time.Second

// bin is the directory of the rlserver binary, which is built once for all tests.
var bin string

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	dir, err := os.MkdirTemp("", "rlserver-client-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if bin, err = servertest.BuildServer(".."); err != nil {
		return 0, err
	}
	examples := &server{dir: dir, addr: "127.0.0.1:0"}
	if err := examples.run(); err != nil {
		return 0, err
	}
	defer func() {
		_ = examples.cmd.Process.Kill()
		_ = examples.cmd.Wait() // Wait always fails after a kill
	}()
	// Only the examples may use this server. They run once, but -count repeats a test, which would find its old counts.
	options = client.Options{Addrs: []string{examples.addr}, Timeout: testTimeout}
	running := goleak.IgnoreCurrent()
	if code = m.Run(); code == 0 {
		err = goleak.Find(running)
	}
	return code, err
}

// server is an rlserver process that a test can kill and restart at the same address.
type server struct {
	bin   string // directory of the binary, if it is not the one of this source
	dir   string
	flags []string
	addr  string // address for clients
	bus   string // address for other cluster nodes
	cmd   *exec.Cmd
}

// newServer starts a server and kills it when the test ends.
func newServer(tb testing.TB, flags ...string) *server {
	tb.Helper()
	s := &server{dir: tb.TempDir(), flags: flags, addr: "127.0.0.1:0"}
	tb.Cleanup(func() {
		if s.cmd != nil {
			s.kill(tb)
		}
	})
	s.start(tb)
	return s
}

func (s *server) start(tb testing.TB) {
	tb.Helper()
	if err := s.run(); err != nil {
		tb.Fatal(err)
	}
}

// run starts the process and waits until it is ready.
func (s *server) run() error {
	process := servertest.New(cmp.Or(s.bin, bin), s.dir, append([]string{"--addr", s.addr}, s.flags...)...)
	s.cmd = process.Cmd
	if err := s.cmd.Start(); err != nil {
		return err
	}
	select {
	case <-process.Ready:
		s.addr, s.bus = process.Addr, process.Bus
		return nil
	case <-time.After(testTimeout):
		return fmt.Errorf("rlserver is not ready after %s\n%s", testTimeout, process.Log())
	}
}

// kill stops the process with SIGKILL and waits for it to exit.
func (s *server) kill(tb testing.TB) {
	tb.Helper()
	s.signal(tb, syscall.SIGKILL)
	_ = s.cmd.Wait() // Wait always fails after a kill
	s.cmd = nil
}

func (s *server) signal(tb testing.TB, signal syscall.Signal) {
	tb.Helper()
	if err := servertest.Signal(s.cmd.Process, signal); err != nil {
		tb.Fatal(err)
	}
}

// newCluster starts a cluster of three nodes.
func newCluster(tb testing.TB, flags ...string) []*server {
	tb.Helper()
	secret := filepath.Join(tb.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("0123456789abcdef0123456789abcdef"), 0o600); err != nil {
		tb.Fatal(err)
	}
	flags = append(flags, "--cluster-secret-file", secret, "--bus-addr", "127.0.0.1:0")
	first := newServer(tb, append(flags, "--node-name", "n1", "--bootstrap-expect", "1")...)
	all := []*server{first}
	for _, name := range []string{"n2", "n3"} {
		all = append(all, newServer(tb, append(flags, "--node-name", name, "--join", first.bus)...))
	}
	return all
}

// newClient returns a client that is closed when the test ends. Its Timeout defaults to
// testTimeout, so that a busy machine does not trigger the fallback.
func newClient(tb testing.TB, options client.Options) *client.Client {
	tb.Helper()
	if options.Timeout == 0 {
		options.Timeout = testTimeout
	}
	c, err := client.New(options)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

// eventually polls condition until it is true, and fails the test after testTimeout.
func eventually(tb testing.TB, what string, condition func() bool) {
	tb.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(testTimeout)
	for !condition() {
		select {
		case <-tick.C:
		case <-deadline:
			tb.Fatalf("timed out after %s waiting for %s", testTimeout, what)
		}
	}
}
