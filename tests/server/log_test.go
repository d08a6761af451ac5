package server_test

import (
	"encoding/json"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// startPiped starts a server that logs into a pipe, and reads the pipe only up to the "ready" line.
// It returns the pipe's read end, which a test can leave unread or close.
func startPiped(t *testing.T) (s *harness.Server, log *os.File) {
	t.Helper()
	log, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	cmd := harness.ServerCommand(t, "--addr", "127.0.0.1:0", "--admin-addr", "", "--log-format", "json", "--log-level", "debug", "--password", "pw")
	cmd.Stderr = to
	s = &harness.Server{Process: servertest.Start(t, cmd)}
	to.Close()
	if err := log.SetReadDeadline(time.Now().Add(servertest.Timeout)); err != nil {
		t.Fatal(err)
	}
	var ready struct{ Msg, Addr string }
	for lines := json.NewDecoder(log); ready.Msg != "ready"; {
		if err := lines.Decode(&ready); err != nil {
			t.Fatalf("%+v, %v", ready, err)
		}
	}
	s.Addr = ready.Addr
	return s, log
}

// TestBlockedLogReader checks that the server still answers requests and shuts down when its log
// output goes to a full pipe that is not being read.
func TestBlockedLogReader(t *testing.T) {
	s, log := startPiped(t)
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "AUTH pw", "+OK")
	// Each closed connection logs a debug line. Together, these lines overflow both the pipe and the
	// server's queue of unwritten log lines.
	const connections = 3000
	for range connections {
		other, err := harness.TryDial(t, s.Addr, nil)
		if err != nil {
			t.Fatal(err)
		}
		other.Expect(t, "PING", "-NOAUTH")
		other.Close()
	}
	c.Expect(t, "RL.ALLOW k 10 1h", "[:1 ")
	s.Signal(t, syscall.SIGTERM)
	if err := s.Wait(t); err != nil {
		t.Error(err)
	}
	text, err := io.ReadAll(log)
	if err != nil {
		t.Fatal(err)
	}
	if logged := strings.Count(string(text), "connection closed"); logged == 0 || logged >= connections {
		t.Errorf("%d of %d lines were logged: the pipe was not full", logged, connections)
	}
}

// TestLogReaderEnds checks that the server keeps serving when the reader of its log pipe closes it.
func TestLogReaderEnds(t *testing.T) {
	s, log := startPiped(t)
	log.Close()
	for range 10 {
		c := harness.Dial(t, s.Addr, nil)
		c.Expect(t, "AUTH nonsense", "-WRONGPASS")
		c.Expect(t, "AUTH pw", "+OK")
		c.Expect(t, "RL.ALLOW k 100 1h", "[:1 ")
		c.Close()
	}
	s.Signal(t, syscall.SIGTERM)
	if err := s.Wait(t); err != nil {
		t.Error(err)
	}
}
