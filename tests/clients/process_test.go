package clients

import (
	"bytes"
	"context"
	"errors"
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

// execute runs a program and waits for it to exit, for at most testTimeout.
func execute(t *testing.T, stdin string, name string, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = time.Second
	cmd.Stdin = strings.NewReader(stdin)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	p := servertest.Start(t, cmd)
	<-p.Exited
	if ctx.Err() != nil {
		t.Fatalf("%s did not end within %s\nstdout: %s\nstderr: %s", name, testTimeout, &stdout, &stderr)
	}
	if exit := (*exec.ExitError)(nil); p.Err != nil && !errors.As(p.Err, &exit) {
		t.Fatalf("%s: %v", name, p.Err)
	}
	return result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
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
