// Package leaks finds the goroutines, file descriptors and files that a test leaves behind.
package leaks

import (
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

// Check fails the test if it leaves a goroutine or a file descriptor behind.
// Call it first, so that the check runs after all other cleanups.
func Check(t *testing.T) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0") // opens Go's network poller now, or it would count as a leak
	if err != nil {
		t.Fatal(err)
	}
	ln.Close()
	percent := debug.SetGCPercent(-1) // garbage collection would close leaked files and hide the leak
	before, goroutines := OpenDescriptors(), goleak.IgnoreCurrent()
	t.Cleanup(func() {
		defer debug.SetGCPercent(percent)
		for fd, target := range OpenDescriptors() {
			if before[fd] != target {
				t.Errorf("%s is still open", target)
			}
		}
		goleak.VerifyNone(t, goroutines)
	})
}

// OpenDescriptors maps each open file descriptor of this process to the file or socket that it
// refers to. The map is empty on systems without /proc.
func OpenDescriptors() map[string]string {
	open := map[string]string{}
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil {
			open[link] = target
		}
	}
	return open
}

// CheckFiles fails the test if it leaves a file in the temporary or the working directory.
func CheckFiles(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Chdir(dir)
	t.Cleanup(func() {
		if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
			t.Errorf("files are left: %v, %v", left, err)
		}
	})
}
