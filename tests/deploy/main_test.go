// Package deploy_test tests the Dockerfile, the Compose file and the Helm chart.
//
// The tests need no container engine. They run the image's binary as its user, in a root directory
// and a network namespace of its own. make test-deploy runs all tests, and make test-all only those
// that start no server.
package deploy_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	repository = "../.."
	chart      = repository + "/deploy/helm/rlserver"
	helm       = repository + "/.cache/helm/bin/helm"
	compose    = repository + "/.cache/helm/bin/docker-compose"
)

// slow skips a test unless make test-deploy runs it.
func slow(t *testing.T) {
	t.Helper()
	if os.Getenv("RLSERVER_TEST_DEPLOY") == "" {
		t.Skip("make test-deploy runs this test")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// output runs a program that must succeed, and returns its standard output.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// helmCommand returns a helm command that ignores the user's clusters and settings.
func helmCommand(t *testing.T, args string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(helm, strings.Fields(args)...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	return cmd
}

func needHelm(t *testing.T) {
	t.Helper()
	servertest.Need(t, helm, "version")
}
