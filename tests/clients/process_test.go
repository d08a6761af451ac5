package clients

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// testTimeout is a generous limit for operations that should finish immediately.
const testTimeout = 30 * time.Second

// result holds the output and exit code of a program.
type result struct {
	stdout, stderr string
	exit           int
}

// execute runs a program and waits for it to exit. The client programs have their own timeouts, and the time
// that a compiler or a runtime needs depends on the machine.
func execute(t *testing.T, stdin string, name string, args ...string) result {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	r := servertest.RunToEnd(t, cmd)
	return result{r.Stdout, r.Stderr, r.Exit}
}

// mustRun runs a program and returns its stdout. It fails the test on a non-zero exit code or any
// output on stderr.
func mustRun(t *testing.T, name string, args ...string) string {
	t.Helper()
	r := execute(t, "", name, args...)
	if r.exit != 0 || r.stderr != "" {
		t.Fatalf("%s %q: exit code %d\nstdout: %s\nstderr: %s", name, args, r.exit, r.stdout, r.stderr)
	}
	return r.stdout
}
