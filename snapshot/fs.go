package snapshot

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/internal/base/yield"
)

// FS is the directory in which a Disk keeps its files. One goroutine at a time calls its methods.
// They return fs.ErrNotExist for a missing file.
type FS interface {
	// List returns the names of all files, in any order.
	List() ([]string, error)
	// Size returns the length of a file in bytes.
	Size(name string) (int64, error)
	Open(name string) (Input, error)
	// Create creates or empties a file. The file name is durable only after Sync.
	Create(name string) (File, error)
	// Truncate shortens a file to size bytes and syncs it.
	Truncate(name string, size int64) error
	// Rename renames a file and replaces any existing target. The change is durable after Sync.
	Rename(from, to string) error
	Remove(name string) error
	// Sync makes the directory entries durable.
	Sync() error
	// Free returns the available disk space in bytes.
	Free() (int64, error)
}

// Input is a file open for reading. ReadAt must be safe for concurrent use.
type Input interface {
	io.Reader
	io.ReaderAt
	io.Closer
}

// File is a file open for writing.
type File interface {
	io.WriteCloser
	// Sync makes all written data durable. Disk never retries a failed Sync, because the operating
	// system may have dropped the unwritten data.
	Sync() error
}

const removeStep = 1 << 20 // bytes by which Dir.Remove shrinks a file per step

// Dir implements FS with the operating system directory at this path.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// List implements FS. It returns the names of the regular files in the directory.
func (d Dir) List() (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		if e.Type().IsRegular() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// Size implements FS. It returns the length of a file in bytes.
func (d Dir) Size(name string) (int64, error) {
	info, err := os.Stat(d.path(name))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Open implements FS. It opens a file for reading.
func (d Dir) Open(name string) (Input, error) { return os.Open(d.path(name)) }

// Create implements FS. Only the server's user may read the file, because keys may contain personal
// data.
func (d Dir) Create(name string) (File, error) {
	return os.OpenFile(d.path(name), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
}

// Truncate implements FS. It shortens a file to size bytes and syncs it.
func (d Dir) Truncate(name string, size int64) error {
	f, err := os.OpenFile(d.path(name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync(), f.Close())
}

// Rename implements FS. It renames a file and replaces any existing target.
func (d Dir) Rename(from, to string) error { return os.Rename(d.path(from), d.path(to)) }

// Remove implements FS. It first shrinks the file in steps of 1 MiB. Otherwise the kernel would
// free all cached pages of a large file at once, and block a core for milliseconds.
func (d Dir) Remove(name string) error {
	path := d.path(name)
	size, _ := d.Size(name) // if Size fails, os.Remove reports the problem
	for size -= removeStep; size > 0; size -= removeStep {
		if err := os.Truncate(path, size); err != nil {
			break // truncating can fail on a full disk; delete the rest of the file at once
		}
		yield.Now()
	}
	return os.Remove(path)
}

// Sync implements FS. It makes the creation, renaming and removal of the directory's files durable.
func (d Dir) Sync() error { return system.SyncDir(string(d)) }
