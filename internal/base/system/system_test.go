package system_test

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlserver/rlserver/internal/base/system"
)

func TestLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	open := func() *os.File {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	first, second := open(), open()
	if err := system.Lock(first); err != nil {
		t.Fatal(err)
	}
	if system.Lock(second) == nil {
		t.Fatal("the file was locked twice")
	}
	if _, err := os.ReadFile(path); err != nil {
		t.Errorf("a backup cannot read the locked file: %v", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	if err := system.Lock(second); err != nil {
		t.Errorf("closing did not release the lock: %v", err)
	}
}

func TestSyncDir(t *testing.T) {
	dir := t.TempDir()
	if err := system.SyncDir(dir); err != nil {
		t.Error(err)
	}
	if err := system.SyncDir(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing directory: got %v, want fs.ErrNotExist", err)
	}
}

func TestAddrInUse(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, err := net.Listen("tcp", first.Addr().String()); !errors.Is(err, system.ErrAddrInUse) {
		t.Errorf("got %v, want ErrAddrInUse", err)
	}
}
