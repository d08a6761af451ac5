package main

import (
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
)

// During the delay only /readyz changes. A second signal ends the process.
func TestShutdownDelay(t *testing.T) {
	cmd := serverCommand(t, "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json", "--shutdown-delay", "1h")
	s := &serverProcess{log: newServerLog()}
	cmd.Stderr = s.log
	s.process = start(t, cmd)
	ready := s.expectLog(t, "ready")
	s.signal(t, syscall.SIGTERM)
	s.expectLog(t, "delaying the shutdown")

	for path, want := range map[string]int{"/readyz": http.StatusServiceUnavailable, "/healthz": http.StatusOK} {
		if got, body := httpGet(t, "http://"+field(ready, "admin-addr")+path, "", ""); got != want {
			t.Errorf("%s: got %d %s, want %d", path, got, body, want)
		}
	}
	dial(t, field(ready, "addr"), nil).expect(t, "RL.ALLOW k 2 1h", "[:1 :2 :1 :0 :1800000]")
	s.signal(t, syscall.SIGHUP) // background work continues too
	s.expectLog(t, "users reloaded")

	s.signal(t, syscall.SIGTERM)
	if s.wait(t) == nil {
		t.Error("the process stopped cleanly before the delay was over")
	}
}

func TestShutdownDelayExpires(t *testing.T) {
	s := startServer(t, "--shutdown-delay", "10ms")
	s.stop(t)
	for _, message := range []string{"delaying the shutdown", "stopping", "stopped"} {
		s.expectLog(t, message)
	}
}

func TestShutdownDelayIsNotNegative(t *testing.T) {
	_, err := parseConfig([]string{"--shutdown-delay", "-1s"}, func(string) string { return "" }, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "must not be negative") {
		t.Errorf("got %v", err)
	}
}
