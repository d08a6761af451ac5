package servertest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Release returns the directory with the source of a released version. root is the path of this checkout.
func Release(t *testing.T, root, version string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), filepath.Join(root, "scripts", "last-release"), version)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		Missing(t, "the source of release %s: %v\n%s", version, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
