package servertest

import (
	"fmt"
	"os"
	"testing"
)

// Long skips a test under -short, which make test sets. Call it if the test takes
// long, or needs more than Go and redis-cli.
func Long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
}

// BeforeRelease leaves a test to make release-check. Call it if the test is slow, seldom finds anything,
// and guards no promise of compatibility.
func BeforeRelease(t *testing.T) {
	t.Helper()
	if os.Getenv("TEST_RELEASE_CHECK") == "" {
		t.Skip("make release-check runs it")
	}
}

// Need checks that a tool is installed by running probe, such as "curl --version", once for all tests. If
// the probe fails, Need skips the test, or fails it with CI=true. A test that needs any program other than
// redis-cli is also skipped under -short.
func Need(t *testing.T, probe ...string) {
	t.Helper()
	if probe[0] != "redis-cli" {
		Long(t)
	}
	if _, err := RunOnce(".", probe...); err != nil {
		Missing(t, "%v", err)
	}
}

// NeedRoot skips a test under -short, or if the test does not run as root.
func NeedRoot(t *testing.T) {
	t.Helper()
	Long(t)
	if os.Geteuid() != 0 {
		t.Skip("*** SKIPPED: the test needs root")
	}
}

// Missing skips a test because the machine lacks something. With CI=true it fails
// the test instead.
func Missing(t *testing.T, format string, args ...any) {
	t.Helper()
	text := "the test needs " + fmt.Sprintf(format, args...) + " (see scripts/install-test-deps)"
	if os.Getenv("CI") == "true" {
		t.Fatal(text)
	}
	t.Skip("*** SKIPPED: " + text)
}
