package security_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestClientsStayUnlessTheyLoseSomething(t *testing.T) {
	file := servertest.WriteFile(t, "acl", "user app on >one ~a:* +@decide\n")
	s := harness.StartServer(t, "--acl-file", file)
	reload := func(rules string, wantCut float64) {
		t.Helper()
		servertest.ReplaceFile(t, file, []byte("user app on "+rules))
		s.Signal(t, syscall.SIGHUP)
		if line := s.ExpectLog(t, "users reloaded"); line["connections-cut"] != wantCut {
			t.Fatalf("%s: logged %v, want %v connections cut", rules, line, wantCut)
		}
	}
	login := func(command string) *harness.Client {
		c := harness.Dial(t, s.Addr, nil)
		c.Do(t, command)
		c.Expect(t, "PING", "+PONG")
		return c
	}
	busy, idle := login("AUTH app one"), login("AUTH app one")

	reload(">one >two ~a:* +@decide", 0)
	busy.Expect(t, "RL.ALLOW b:1 10 1h", "-NOPERM")
	moved := login("HELLO 2 AUTH app two")

	reload("+@decide +@read ~b:* ~a:* >two >one", 0)
	busy.Expect(t, "RL.ALLOW b:1 10 1h", "[")

	reload(">two ~a:* ~b:* +@decide +@read", 2)
	for _, c := range []*harness.Client{busy, idle} {
		if reply, err := c.Try("PING"); err == nil {
			t.Errorf("a client with the old password got %s", reply)
		}
	}
	moved.Expect(t, "RL.ALLOW b:1 10 1h", "[")

	reload(">two ~a:* +@decide +@read", 1)
}

func TestWatchPasswordFromCRLFFile(t *testing.T) {
	s := harness.StartServer(t, "--password-file", servertest.WriteFile(t, "password", "pw\r\n"))
	cmd := harness.ServerCommand(t, "cluster", "watch", "--addr", s.Addr)
	cmd.Env = append(cmd.Env, "RLSERVER_PASSWORD=pw\r")
	if got := servertest.Run(t, cmd); strings.Contains(got.Stderr, "WRONGPASS") || got.Exit != 0 {
		t.Errorf("%+v", got)
	}
}
