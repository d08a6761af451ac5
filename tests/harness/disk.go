package harness

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// FillFile writes to a file until the disk is full.
func FillFile(t *testing.T, file string) {
	t.Helper()
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	for size := 1 << 20; size > 0; {
		if _, err := f.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
	_ = f.Close() // Close may fail, because the disk was filled on purpose
}

// SmallDisk returns a directory for --dir whose buckets are on a tmpfs of the given
// size. It needs root.
func SmallDisk(t *testing.T, bytes int) (dir string) {
	t.Helper()
	dir = t.TempDir()
	at := filepath.Join(dir, "buckets")
	if err := os.Mkdir(at, 0o700); err != nil {
		t.Fatal(err)
	}
	MountTmpfs(t, at, bytes)
	return dir
}

// FillDisk fills a SmallDisk until only leave bytes are free. The returned function
// frees the space again.
func FillDisk(t *testing.T, dir string, leave int64) (free func()) {
	t.Helper()
	at := filepath.Join(dir, "buckets")
	var disk syscall.Statfs_t
	if err := syscall.Statfs(at, &disk); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(at, "ballast")
	if leave == 0 { // the server may have used some of the space since it was measured
		FillFile(t, name)
	} else if err := os.WriteFile(name, make([]byte, int64(disk.Bavail)*int64(disk.Bsize)-leave), 0o600); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
	}
}

// The messages that the server logs when it stops and resumes writing changed buckets to disk.
const (
	LogJournalStopped = "cannot write changes to disk; still serving, and retrying"
	LogJournalResumed = "changes are written to the disk again"
)

// MountTmpfs mounts a tmpfs on dir until the test's servers have stopped. It needs root.
func MountTmpfs(t *testing.T, dir string, bytes int) {
	t.Helper()
	servertest.NeedRoot(t)
	if err := mountTmpfs(dir, bytes); err != nil {
		servertest.Missing(t, "a tmpfs: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
}

// ReadAll returns the names and contents of the files in dir and below.
func ReadAll(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) { // a running node has deleted it
			return nil
		}
		all.WriteString(path + string(data))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}
