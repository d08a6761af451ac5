package snapshot

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/rlserver/rlserver/internal/testing/pagecache"
)

var errCrashed = errors.New("the machine is off")

// memFS is an in-memory FS that simulates disk errors and the loss of unsynced data in a power
// failure.
type memFS struct {
	names pagecache.Names[*pagecache.File]

	ops     int   // number of modifying operations so far
	crashAt int   // the power fails when ops reaches this value; 0 means never
	space   int64 // free disk space in bytes
	fail    error // if not nil, every modifying operation returns this error

	failFor func(name string, sync bool) error // optional hook that fails a file's writes or syncs
}

func newMemFS() *memFS { return &memFS{space: 1 << 50} }

// op counts a modifying operation and returns the injected error, if any.
func (m *memFS) op() error {
	m.ops++
	if m.crashAt > 0 && m.ops >= m.crashAt {
		return errCrashed
	}
	return m.fail
}

// crash returns a copy of the directory after a power loss, with random unsynced changes missing.
func (m *memFS) crash(r *rand.Rand) *memFS {
	after := newMemFS()
	after.names = m.names.AfterPowerLoss(r, func(f *pagecache.File) *pagecache.File { return f.AfterPowerLoss(r) })
	return after
}

// put creates a file and syncs its content and name.
func (m *memFS) put(name string, data []byte) {
	f := new(pagecache.File)
	f.WriteAt(data, 0)
	f.Sync()
	m.names.Put(name, f)
	m.names.Sync()
}

func (m *memFS) file(name string) *pagecache.File { return m.names.All()[name] }

func (m *memFS) List() ([]string, error) { return slices.Sorted(maps.Keys(m.names.All())), nil }

func (m *memFS) Size(name string) (int64, error) {
	if f := m.file(name); f != nil {
		return int64(len(f.Bytes())), nil
	}
	return 0, fs.ErrNotExist
}

func (m *memFS) Open(name string) (Input, error) {
	if f := m.file(name); f != nil {
		return memReader{bytes.NewReader(f.Bytes())}, nil
	}
	return nil, fs.ErrNotExist
}

type memReader struct{ *bytes.Reader }

func (memReader) Close() error { return nil }

func (m *memFS) Create(name string) (File, error) {
	if err := m.op(); err != nil {
		return nil, err
	}
	f := new(pagecache.File)
	m.names.Put(name, f)
	return &memWriter{m, f, name}, nil
}

func (m *memFS) Truncate(name string, size int64) error {
	if err := m.op(); err != nil {
		return err
	}
	f := m.file(name)
	f.Truncate(int(size))
	f.Sync()
	return nil
}

func (m *memFS) Rename(from, to string) error {
	if err := m.op(); err != nil {
		return err
	}
	m.names.Rename(from, to)
	return nil
}

func (m *memFS) Remove(name string) error {
	if err := m.op(); err != nil {
		return err
	}
	if f := m.file(name); f != nil {
		m.space += int64(len(f.Bytes()))
	}
	m.names.Remove(name)
	return nil
}

func (m *memFS) Sync() error {
	if err := m.op(); err != nil {
		return err
	}
	m.names.Sync()
	return nil
}

func (m *memFS) Free() (int64, error) { return m.space, nil }

type memWriter struct {
	m    *memFS
	f    *pagecache.File
	name string
}

func (w *memWriter) op(sync bool) error {
	if err := w.m.op(); err != nil || w.m.failFor == nil {
		return err
	}
	return w.m.failFor(w.name, sync)
}

func (w *memWriter) Write(b []byte) (int, error) {
	err := w.op(false)
	n := len(b)
	if err != nil {
		n /= 2
	}
	if int64(n) > w.m.space {
		n, err = int(w.m.space), errDisk
	}
	w.m.space -= int64(n)
	w.f.WriteAt(b[:n], len(w.f.Bytes()))
	return n, err
}

func (w *memWriter) Sync() error {
	if err := w.op(true); err != nil {
		return err
	}
	w.f.Sync()
	return nil
}

func (w *memWriter) Close() error { return nil }
