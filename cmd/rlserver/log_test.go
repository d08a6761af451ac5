package main

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/node"
)

func TestLogFormats(t *testing.T) {
	const maxRepeats = 10
	for _, format := range []string{"text", "json"} {
		var b bytes.Buffer
		l := openLog(&b, format, slog.LevelWarn)
		l.Info("not this")
		for range maxRepeats + 3 {
			l.Warn("this", "key", "a \"b\"\n\x00")
		}
		l.close(nil)
		if n := strings.Count(b.String(), "\n"); n != maxRepeats+1 {
			t.Errorf("%s: %d lines\n%s", format, n, b.String())
		}
		if strings.Contains(b.String(), "not this") || !strings.Contains(b.String(), "left out") {
			t.Errorf("%s:\n%s", format, b.String())
		}
		for line := range strings.Lines(b.String()) {
			if format == "json" && !json.Valid([]byte(line)) {
				t.Errorf("no JSON: %s", line)
			}
		}
	}
}

// Dropped log lines are reported in the configured log format.
func TestLostLinesAreReported(t *testing.T) {
	g := newBlockedWriter()
	l := openLog(g, "json", slog.LevelDebug)
	l.Debug("first")
	<-g.arrived
	for range 2000 {
		l.Debug(strings.Repeat("x", 1000))
	}
	close(g.open)
	l.close(nil)
	if got := g.String(); !strings.Contains(got, `"level":"WARN","msg":"log lines were lost: the output was not read fast enough","lines":1`) {
		t.Errorf("the log ends with %s", got[max(0, len(got)-300):])
	}
}

// A server that fails to start exits even if its log output is blocked.
func TestBlockedLogReaderAtTheEnd(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	g, ended := newBlockedWriter(), make(chan int, 1)
	go func() {
		none := func(string) (string, bool) { return "", false }
		ended <- run(t.Context(), node.SystemPlatform(), []string{"--addr", taken.Addr().String()}, none, nil, io.Discard, g)
	}()
	select {
	case code := <-ended:
		if code != 1 {
			t.Errorf("the exit code is %d", code)
		}
	case <-time.After(servertest.Timeout):
		t.Error("the blocked log output keeps the server from exiting")
	}
	close(g.open)
}
