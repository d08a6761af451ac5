package node

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// If reloading the certificate files fails repeatedly with the same error, it is logged only once.
func TestReloaderLogsOnce(t *testing.T) {
	ca := servertest.NewAuthority(t, "CA")
	f := ca.Files(t)
	cfg := testConfig(t, f.Flags(false)...)
	var log bytes.Buffer
	r := newReloader(cfg, nil, nil, slog.New(slog.NewTextHandler(&log, nil)))
	ticks := func(n int) {
		for range n {
			_ = r.reloadCerts() // the log has the errors
		}
	}
	good, key := ca.Server(t)
	ticks(3)
	servertest.ReplaceFile(t, f.Cert, []byte("nonsense"))
	ticks(5)
	servertest.ReplaceFile(t, f.Cert, good)
	ticks(5)
	servertest.ReplaceFile(t, f.Key, key)
	ticks(5)
	servertest.ReplaceFile(t, f.Cert, []byte("nonsense"))
	ticks(5)
	var got []string
	for line := range strings.Lines(log.String()) {
		_, line, _ = strings.Cut(line, "level=")
		got = append(got, line)
	}
	if len(got) != 4 || !strings.Contains(got[0], "failed to find any PEM data") || !strings.Contains(got[1], "does not match") ||
		!strings.HasPrefix(got[2], `INFO msg="certificates reloaded" not-after=20`) || !strings.Contains(got[3], "failed to find any PEM data") {
		t.Errorf("logged %d lines:\n%s", len(got), log.String())
	}
}

func TestReloadUsers(t *testing.T) {
	file := servertest.WriteFile(t, "password", "old")
	n := startNode(t, Options{}, "--addr", anyPort, "--password-file", file)
	servertest.ReplaceFile(t, file, []byte("new"))
	noError(t, n.Reload())
	servertest.ReplaceFile(t, file, nil)
	if n.Reload() == nil {
		t.Error("an empty password was accepted")
	}
	expectReply(t, n, "AUTH old", "-WRONGPASS")
	expectReply(t, n, "AUTH new", "+OK")
}
