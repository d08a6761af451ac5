package server_test

import (
	"net/http"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestShutdownDelay checks that for --shutdown-delay after SIGTERM, /readyz returns 503 while the
// server otherwise works as before. A second SIGTERM must end the process at once.
func TestShutdownDelay(t *testing.T) {
	cmd := harness.ServerCommand(t, "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json", "--shutdown-delay", "1h")
	s := &harness.Server{Log: harness.NewServerLog()}
	cmd.Stderr = s.Log
	s.Process = servertest.Start(t, cmd)
	ready := s.ExpectLog(t, "ready")
	s.Signal(t, syscall.SIGTERM)
	s.ExpectLog(t, "delaying the shutdown")

	for path, want := range map[string]int{"/readyz": http.StatusServiceUnavailable, "/healthz": http.StatusOK} {
		if got, body := servertest.HTTPGet(t, "http://"+harness.LogField(ready, "admin-addr")+path, "", ""); got != want {
			t.Errorf("%s: got %d %s, want %d", path, got, body, want)
		}
	}
	harness.Dial(t, harness.LogField(ready, "addr"), nil).Expect(t, "RL.ALLOW k 2 1h", "[:1 :2 :1 :0 :1800000]")
	s.Signal(t, syscall.SIGHUP) // reloading the users must also still work during the delay
	s.ExpectLog(t, "users reloaded")

	s.Signal(t, syscall.SIGTERM)
	if s.Wait(t) == nil {
		t.Error("the process stopped cleanly before the delay was over")
	}
}

func TestShutdownDelayExpires(t *testing.T) {
	s := harness.StartServer(t, "--shutdown-delay", "10ms")
	s.Stop(t)
	for _, message := range []string{"delaying the shutdown", "stopping", "stopped"} {
		s.ExpectLog(t, message)
	}
}
