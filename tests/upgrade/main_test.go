package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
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
	levels := map[string]int{"0.1.0": 3, "0.2.0": 5, "0.3.0": 6, "0.4.0": 7, "0.5.0": 8, "0.6.0": 9}
	built := map[string]string{}
	// add runs a case, whose name begins with its release. A release is built only if -run selects one of its cases.
	add := func(name string, test func(*testing.T, binaries)) {
		t.Run(name, func(t *testing.T) {
			version, _, _ := strings.Cut(name, "/")
			if built[version] == "" {
				built[version] = buildRelease(t, version, levels[version])
			}
			test(t, binaries{released: built[version], current: current, level: levels[version]})
		})
	}
	directories := func(size int, kill bool) func(*testing.T, binaries) {
		return func(t *testing.T, bin binaries) { testDirectories(t, bin, size, kill) }
	}
	backup := func(t *testing.T, bin binaries) { testBackup(t, bin, bin.released, current) }

	add("0.1.0/level", testLevel)
	add("0.1.0/rollback", testRollbackEnds)
	add("0.1.0/usage", testUsage)
	add("0.2.0/rollback", testRollbackKeepsFeatures)
	add("0.2.0/conditions", testConditions)
	add("0.2.0/records", testRecords)
	add("0.2.0/status", testStatus)
	add("0.2.0/usage", testUsage)
	add("0.3.0/rollback", testRollbackKeepsFeatures)
	add("0.3.0/lists", testLists)
	add("0.3.0/previous", testPrevious)
	add("0.3.0/backup", backup)
	add("0.3.0/backup/rollback", func(t *testing.T, bin binaries) { testBackup(t, bin, current, bin.released) })
	add("0.4.0/awaited", testAwaitedCounts)
	add("0.4.0/keys", testDescriptorKeys)
	add("0.4.0/lists", testPackedLists)
	add("0.4.0/rollback", testRollbackKeepsQuotas)
	add("0.4.0/backup", backup)
	add("0.5.0/backup", backup)
	add("0.5.0/scopes", testScopes)
	add("0.5.0/target", testTarget)
	add("0.6.0/backup", backup)
	add("0.6.0/fair", testFair)
	add("0.6.0/init", testInit)
	add("0.6.0/pause", testPause)
	for version := range levels {
		add(version+"/rolling", testRolling)
		add(version+"/operations", testOperations)
		add(version+"/standalone/stop", directories(1, false))
		add(version+"/cluster/kill", directories(3, true))
	}
	// These read no other formats than the cases above, so the releases with previous windows are enough.
	for _, version := range []string{"0.4.0", "0.5.0", "0.6.0"} {
		add(version+"/standalone/kill", directories(1, true))
		add(version+"/cluster/stop", directories(3, false))
	}
}

// buildRelease builds a released version, and returns the directory of its binary.
func buildRelease(t *testing.T, version string, level int) string {
	t.Helper()
	source := servertest.Release(t, "../..", version)
	bin := filepath.Join(source, "bin")
	var flags []string
	if level < 9 {
		flags = []string{"-overlay", orderedStart(t, source)}
	}
	must(t, servertest.Build(source, "./cmd/rlserver", bin, flags...))
	return bin
}

// orderedStart returns an overlay for go build that fixes the order of two goroutines in the source of a release.
// Up to 0.5.0, a member that starts deletes its buckets if the pass over its slots overtakes the first step of the
// lease loop, as it can on a busy machine. The overlay takes that step before both start, which is the usual order.
func orderedStart(t *testing.T, source string) string {
	t.Helper()
	const start = "n.loops.Go(l.run)"
	file := filepath.Join(source, "cluster", "node.go")
	text, err := os.ReadFile(file)
	must(t, err)
	before, after, found := strings.Cut(string(text), start)
	if !found {
		t.Fatalf("%s does not contain %s", file, start)
	}
	ordered := servertest.WriteFile(t, "node.go", before+"l.observe(); "+start+after)
	return servertest.WriteFile(t, "overlay.json", fmt.Sprintf(`{"Replace": {%q: %q}}`, file, ordered))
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
