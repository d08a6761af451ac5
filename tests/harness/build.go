package harness

import (
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// root is the root of the repository, relative to a folder below tests/.
const root = "../.."

var buildOnce = sync.OnceValues(build) //nolint:gochecknoglobals // all tests of a package share one binary

// Binary returns the path of the server, and builds it on the first call. The
// server has fault injection, and the race detector if the test has it.
func Binary(t *testing.T) string {
	t.Helper()
	dir, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "rlserver")
}

func build() (dir string, err error) {
	if Race() {
		return servertest.BuildServer(root, "-race")
	}
	return servertest.BuildServer(root)
}

// Race reports whether the tests and the server run under the race detector.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
