package examples_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestRedcon(t *testing.T) {
	t.Parallel()
	servertest.Need(t, "redis-cli", "--version")
	addr := servertest.FreeAddr(t)
	app := startExample(t, "redcon", "-addr", addr, "-dir", t.TempDir())
	app.waitForListener(t, addr)
	cli := exec.CommandContext(t.Context(), "redis-cli", "-u", "redis://"+addr)
	cli.Stdin = strings.NewReader("SET greeting hello\nRL.ALLOW user:42 100 1s 20\nGET greeting\n")
	out, err := cli.CombinedOutput()
	if want := "OK\n1\n20\n19\n0\n10\nhello\n"; err != nil || string(out) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}
