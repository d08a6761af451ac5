package examples_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// testTimeout is a generous limit for operations that should finish immediately.
const testTimeout = 30 * time.Second

// The directories of the examples and the server, which are built once for all tests.
var bin, serverDir string

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if bin, err = os.MkdirTemp("", "rlserver-examples-"); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(bin)) }()
	if serverDir, err = servertest.BuildServer(".."); err != nil {
		return 0, err
	}
	if err := servertest.Build(".", "./...", bin); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// process is a child process in its own process group.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

// kill sends SIGKILL to the process group and waits for the process.
func (p process) kill() {
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
	<-p.exited
}

// waitForListener waits until the process accepts TCP connections on addr.
func (p process) waitForListener(t *testing.T, addr string) {
	t.Helper()
	servertest.AwaitListener(t, addr, p.exited)
}

// start runs command in the background in dir, with env added to its environment.
func start(t *testing.T, dir string, env []string, command ...string) process {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	// The output buffer needs no lock, because launch reads it only after the process has exited.
	return launch(t, cmd, output.String)
}

// launch starts cmd and kills it when the test ends. If the test fails, it logs the output.
func launch(t *testing.T, cmd *exec.Cmd, output func() string) process {
	t.Helper()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := process{cmd, make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // Wait always fails after a kill
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("output of %s:\n%s", filepath.Base(cmd.Path), output())
		}
	})
	return p
}

// startExample runs the named example program until the test ends.
func startExample(t *testing.T, name string, args ...string) process {
	t.Helper()
	return start(t, "", nil, append([]string{filepath.Join(bin, name)}, args...)...)
}

// server is a running rlserver process.
type server struct {
	process

	addr string
	bus  string // address for other cluster nodes
}

func startServer(t *testing.T, flags ...string) server {
	t.Helper()
	s := servertest.New(serverDir, t.TempDir(), flags...)
	p := launch(t, s.Cmd, s.Log)
	select {
	case <-s.Ready:
	case <-time.After(testTimeout):
		t.Fatalf("rlserver is not ready after %s", testTimeout)
	}
	return server{process: p, addr: s.Addr, bus: s.Bus}
}

// eventually polls condition until it is true, and fails the test after testTimeout.
func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(testTimeout)
	for !condition() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out after %s waiting for %s", testTimeout, what)
		}
	}
}
