package embedded_test

import (
	"bytes"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/transports"
)

func TestLoggerLimitsRepeats(t *testing.T) {
	var log bytes.Buffer
	s := startServer(t, rlserver.Options{Addr: anyPort, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	transports.RedisCLI(t, s.Addr(), strings.Repeat("AUTH nobody wrong\n", 25))
	noError(t, s.Close())
	for text, want := range map[string]int{
		`msg="authentication failed"`: 10,
		`msg="repeated messages were left out" message="authentication failed" times=15`: 1,
	} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("the log has %s %d times, want %d", text, got, want)
		}
	}
}

func TestSecretAttributes(t *testing.T) {
	const secret = "s3cr3t"
	var log bytes.Buffer
	s := startServer(t, rlserver.Options{Addr: anyPort, AdminAddr: anyPort, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	warning := func(name string) string { return "the attribute " + name + " looks like a secret" }

	_, err := s.SetRecord(t.Context(), policy.RecordChange{Name: "a", Attrs: map[string]string{"X_API_KEY": secret}})
	noError(t, err)
	url, body := "http://"+s.AdminAddr()+"/v1/clients/b", `{"attr": {"Authorization": "`+secret+`"}}`
	servertest.ExpectPut(t, url, body, http.StatusCreated, warning("Authorization"))
	replies := transports.RedisCLI(t, s.Addr(), strings.ReplaceAll(`CONFIG SET slowlog-log-slower-than 0
		RL.CLIENT.SET c ATTR x-api-key SECRET ATTR region eu ATTR cookie ""
		RL.CLIENT.SET c ATTR authorization "SECRET\n"
		RL.POLICY.SET p LIMIT 1 WINDOW 1s ATTR authorization "SECRET\n"
		RL.EXPLAIN c ATTR Authorization SECRET
		RL.EXPLAIN c ATTR password Bearer SECRET
		RL.INSPECT cookie=SECRET
		RL.CHEK c ATTR proxy-authorization SECRET
		SLOWLOG GET 99`, "SECRET", secret))
	if strings.Contains(replies, secret) || !strings.Contains(replies, "ATTR Authorization (redacted)") {
		t.Errorf("got %s", replies)
	}
	if record, _ := s.Record("c"); record.Attrs["x-api-key"] != secret {
		t.Errorf("got the record %+v", record)
	}

	noError(t, s.Close())
	for name, want := range map[string]bool{"X_API_KEY": true, "x-api-key": true, "region": false, "cookie": false} {
		if strings.Contains(log.String(), warning(name)) != want {
			t.Errorf("the log warns of %s: %v", name, !want)
		}
	}
	if strings.Contains(log.String(), secret) {
		t.Errorf("the log has the secret:\n%s", &log)
	}
}
