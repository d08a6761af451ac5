package examples_test

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// On a slow machine fewer requests are denied, so only the quiet clients with FAIR have a fixed number.
func TestFair(t *testing.T) {
	t.Parallel()
	got := servertest.RunToEnd(t, exec.Command(filepath.Join(bin, "fair"), "-time", "2s"))
	want := `^without FAIR +quiet clients: +\d+ of 200 denied +noisy client: +\d+ of 4800 denied\n` +
		`with FAIR +quiet clients: +0 of 200 denied +noisy client: +\d+ of 4800 denied\n$`
	if got.Exit != 0 || !regexp.MustCompile(want).MatchString(got.Stdout) {
		t.Errorf("got %+v", got)
	}
}
