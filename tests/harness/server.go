package harness

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// MakeCerts runs scripts/make-certs and returns the folder with the certificates.
func MakeCerts(t *testing.T) (dir string) {
	t.Helper()
	servertest.Need(t, "openssl", "version")
	dir = filepath.Join(t.TempDir(), "certs")
	made := servertest.Run(t, exec.Command("../../scripts/make-certs", dir, "localhost", "127.0.0.1"))
	if made.Exit != 0 || made.Stderr != "" {
		t.Fatalf("make-certs: %+v", made)
	}
	return dir
}

// ServerCommand returns a command that runs rlserver in a temporary directory, without
// the caller's RLSERVER_ variables.
func ServerCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	return Command(t, "", args...)
}

// Command is like ServerCommand for another build of rlserver, such as a release. An empty program is Binary.
func Command(t *testing.T, program string, args ...string) *exec.Cmd {
	t.Helper()
	if servertest.Network(t) != nil {
		t.Fatal("a process cannot run in simulated time: use Run, StartServer or a Node")
	}
	if program == "" {
		program = Binary(t)
	}
	cmd := exec.Command(program, args...)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "RLSERVER_") }),
		"GORACE=atexit_sleep_ms=0")
	cmd.Dir = t.TempDir()
	return cmd
}

// Server is an rlserver process, or its simulation. Its addresses are set when it is ready.
type Server struct {
	*servertest.Process

	Log                               *ServerLog
	Addr, TLSAddr, AdminAddr, BusAddr string // "off" for a disabled listener
	HTTPAddr, GRPCAddr                string // "off" without ProxyFlags

	simulated *simulation // nil for a real process
}

// ProxyFlags returns the flags that open --http-addr and --grpc-addr on free ports, followed by more.
func ProxyFlags(more ...string) []string {
	return append([]string{"--http-addr", "127.0.0.1:0", "--grpc-addr", "127.0.0.1:0"}, more...)
}

// StartServer starts a server on free ports and waits until it is ready. It must stop
// cleanly at the end of the test.
func StartServer(t *testing.T, args ...string) *Server {
	t.Helper()
	l := launch{ip: "127.0.0.1"}
	l.args = append([]string{"--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json", "--log-level", "debug"}, args...)
	return l.start(t).awaitReady(t)
}

// StartCommand is like StartServer for a prepared command, which must log JSON.
func StartCommand(t *testing.T, cmd *exec.Cmd) *Server {
	t.Helper()
	return startProcess(t, cmd).awaitReady(t)
}

// launch describes one start of a server.
type launch struct {
	program   string // empty for Binary
	args, env []string
	ip        string     // the source of a simulated server's connections
	namespace *Namespace // nil for the host
	name      string     // of the node
	served    string     // its ServedFolder, or ""
	atEnd     []func()   // called when the server has ended
}

// start starts the server, and does not wait for it.
func (l launch) start(t *testing.T) *Server {
	t.Helper()
	if servertest.Network(t) != nil {
		return l.simulate(t)
	}
	cmd := Command(t, l.program, append([]string{"--drain-timeout", "5s"}, l.args...)...)
	cmd.Env = append(cmd.Env, l.env...)
	if l.namespace != nil {
		l.namespace.wrap(cmd)
	}
	return startProcess(t, cmd, l.atEnd...)
}

func startProcess(t *testing.T, cmd *exec.Cmd, atEnd ...func()) *Server {
	t.Helper()
	s := &Server{Log: NewServerLog()}
	cmd.Stderr = s.Log
	s.Process = servertest.Start(t, cmd, atEnd...)
	return s
}

func (s *Server) awaitReady(t *testing.T) *Server {
	t.Helper()
	ready := s.ExpectLog(t, "ready")
	s.Addr, s.TLSAddr, s.AdminAddr = ready["addr"].(string), ready["tls-addr"].(string), ready["admin-addr"].(string)
	s.BusAddr, s.HTTPAddr, s.GRPCAddr = LogField(ready, "bus-addr"), LogField(ready, "http-addr"), LogField(ready, "grpc-addr")
	t.Cleanup(func() { s.Stop(t) })
	return s
}

// Stop sends SIGTERM and waits for a clean exit.
func (s *Server) Stop(t *testing.T) {
	t.Helper()
	s.Signal(t, syscall.SIGTERM)
	if err := s.Wait(t); err != nil {
		t.Errorf("rlserver: %v\n%s", err, s.Log)
	}
}

// Signal sends a signal with servertest.Signal, unless the process has exited.
func (s *Server) Signal(t *testing.T, sig syscall.Signal) {
	t.Helper()
	if s.simulated != nil {
		s.simulated.signal(t, sig)
		return
	}
	if err := servertest.Signal(s.Cmd.Process, sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatal(err)
	}
}

// exitCode returns the exit code of a server that has ended, or -1 if it was killed.
func (s *Server) exitCode() int {
	if s.simulated != nil {
		return s.simulated.exitCode
	}
	return s.Cmd.ProcessState.ExitCode()
}

// ExpectLog waits for the next log line with this message and returns it.
func (s *Server) ExpectLog(t *testing.T, message string) map[string]any {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Timeout)
	defer cancel()
	for {
		line, more := s.Log.Take(message)
		if line != nil {
			return line
		}
		select {
		case <-more:
		case <-s.Exited:
			if line, _ := s.Log.Take(message); line != nil {
				return line
			}
			t.Fatalf("rlserver ended without %q: %v\n%s", message, s.Err, s.Log)
		case <-ctx.Done():
			t.Fatalf("%q was not logged within %s\n%s", message, servertest.Timeout, s.Log)
		}
	}
}
