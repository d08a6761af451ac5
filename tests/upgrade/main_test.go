// Package upgrade_test runs each release and the current code as processes,
// and checks that an upgrade keeps all policies and buckets.
package upgrade_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/servertest"
)

// waitTimeout bounds every wait, so that a test fails instead of hanging.
const waitTimeout = 2 * time.Minute

// binaries holds the directories of two rlserver binaries: a release and the current code.
type binaries struct {
	released, current string
	level             int // the release's feature level
}

func TestUpgradeFromRelease(t *testing.T) {
	servertest.Long(t)
	current := t.TempDir()
	must(t, servertest.Build("../..", "./cmd/rlserver", current))
	first := binaries{released: buildRelease(t, "0.1.0"), current: current, level: 3}
	second := binaries{released: buildRelease(t, "0.2.0"), current: current, level: 5}
	last := binaries{released: buildRelease(t, "0.3.0"), current: current, level: 6}

	t.Run("0.1.0/level", func(t *testing.T) { testLevel(t, first) })
	t.Run("0.1.0/rollback", func(t *testing.T) { testRollbackEnds(t, first) })
	t.Run("0.1.0/usage", func(t *testing.T) { testUsage(t, first) })
	t.Run("0.2.0/rollback", func(t *testing.T) { testRollbackKeepsFeatures(t, second) })
	t.Run("0.2.0/conditions", func(t *testing.T) { testConditions(t, second) })
	t.Run("0.2.0/records", func(t *testing.T) { testRecords(t, second) })
	t.Run("0.2.0/status", func(t *testing.T) { testStatus(t, second) })
	t.Run("0.2.0/usage", func(t *testing.T) { testUsage(t, second) })
	t.Run("0.3.0/rollback", func(t *testing.T) { testRollbackKeepsFeatures(t, last) })
	t.Run("0.3.0/lists", func(t *testing.T) { testLists(t, last) })
	t.Run("0.3.0/previous", func(t *testing.T) { testPrevious(t, last) })
	t.Run("0.3.0/backup", func(t *testing.T) { testBackup(t, last, last.released, current) })
	t.Run("0.3.0/backup/rollback", func(t *testing.T) { testBackup(t, last, current, last.released) })
	for version, bin := range map[string]binaries{"0.1.0": first, "0.2.0": second, "0.3.0": last} {
		t.Run(version+"/rolling", func(t *testing.T) { testRolling(t, bin) })
		t.Run(version+"/standalone/stop", func(t *testing.T) { testDirectories(t, bin, 1, false) })
		t.Run(version+"/standalone/kill", func(t *testing.T) { testDirectories(t, bin, 1, true) })
		t.Run(version+"/cluster/stop", func(t *testing.T) { testDirectories(t, bin, 3, false) })
		t.Run(version+"/cluster/kill", func(t *testing.T) { testDirectories(t, bin, 3, true) })
	}
}

// buildRelease builds a released version, and returns the directory of its binary.
func buildRelease(t *testing.T, version string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "../../scripts/last-release", version)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		servertest.Missing(t, "the source of release %s: %v\n%s", version, err, &stderr)
	}
	source := strings.TrimSpace(string(out))
	bin := filepath.Join(source, "bin")
	must(t, servertest.Build(source, "./cmd/rlserver", bin))
	return bin
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually polls check until it returns nil.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	deadline, tick := time.After(waitTimeout), time.Tick(50*time.Millisecond)
	for err := check(); err != nil; err = check() {
		select {
		case <-tick:
		case <-deadline:
			t.Fatalf("after %s: %v", waitTimeout, err)
		}
	}
}
