// Package pagecache simulates an operating system's page cache, so that tests can see what files
// and directories may contain after a power loss.
package pagecache

import (
	"maps"
	"math/rand/v2"
	"slices"
)

const (
	page   = 4096 // bytes per page; pages reach the disk in any order
	sector = 512  // bytes that the disk writes atomically
)

// File is an in-memory file that tracks unsynced writes. The zero value is an empty file.
type File struct {
	data   []byte
	synced int            // the file's length at the last Sync
	before map[int][]byte // synced contents of the pages changed since the last Sync, by offset
}

// Bytes returns the file's contents. The slice is valid until the next change.
func (f *File) Bytes() []byte { return f.data }

// WriteAt writes b at the given offset. Writing past the end fills the gap with zeros.
func (f *File) WriteAt(b []byte, at int) {
	f.savePages(at, at+len(b))
	if end := at + len(b); end > len(f.data) {
		f.resize(end)
	}
	copy(f.data[at:], b)
}

// Truncate sets the file's size, padding with zeros if it grows.
func (f *File) Truncate(size int) {
	f.savePages(size, len(f.data))
	f.resize(size)
}

func (f *File) resize(size int) {
	if size > len(f.data) {
		f.data = append(f.data, make([]byte, size-len(f.data))...)
	}
	f.data = f.data[:size]
}

// savePages saves the synced contents of the pages in a byte range before they first change.
func (f *File) savePages(from, to int) {
	if f.before == nil {
		f.before = map[int][]byte{}
	}
	for at := from - from%page; at < to; at += page {
		if f.before[at] == nil {
			old := make([]byte, page)
			copy(old, f.data[min(at, len(f.data)):])
			f.before[at] = old
		}
	}
}

// Sync makes the file's current contents survive a power loss.
func (f *File) Sync() {
	f.synced = len(f.data)
	clear(f.before)
}

// AfterPowerLoss returns a random state in which a power loss could leave the file. Of each
// unsynced page, all, some or none of the sectors are written. The length is between the synced and
// the current length, inclusive.
func (f *File) AfterPowerLoss(r *rand.Rand) *File {
	after := &File{data: slices.Clone(f.data)}
	shortest, longest := min(f.synced, len(f.data)), max(f.synced, len(f.data))
	size := []int{shortest, longest, shortest + r.IntN(longest-shortest+1)}[r.IntN(3)]
	for _, at := range slices.Sorted(maps.Keys(f.before)) {
		after.resize(max(len(after.data), at+page))
		written := r.IntN(3) // 0, 1 or 2: none, about half or all of the page's sectors are written
		for i := at; i < at+page; i += sector {
			if r.IntN(2) >= written {
				copy(after.data[i:i+sector], f.before[at][i-at:])
			}
		}
	}
	after.resize(size)
	after.Sync()
	return after
}

// Names is an in-memory directory that maps names to values and tracks unsynced changes. The zero
// value is an empty directory.
type Names[T any] struct {
	current, synced map[string]T
	changes         []func(map[string]T) // operations since the last Sync, in order
}

// All returns the directory's current entries. The caller must not modify the map.
func (n *Names[T]) All() map[string]T { return n.current }

// Put creates or replaces a directory entry.
func (n *Names[T]) Put(name string, to T) {
	n.change(func(names map[string]T) { names[name] = to })
}

// Remove deletes a directory entry.
func (n *Names[T]) Remove(name string) {
	n.change(func(names map[string]T) { delete(names, name) })
}

// Rename atomically renames an entry, replacing any entry with the new name.
func (n *Names[T]) Rename(from, to string) {
	n.change(func(names map[string]T) {
		value := names[from]
		delete(names, from)
		names[to] = value
	})
}

func (n *Names[T]) change(op func(map[string]T)) {
	if n.current == nil {
		n.current = map[string]T{}
	}
	op(n.current)
	n.changes = append(n.changes, op)
}

// Sync makes the directory's current entries survive a power loss.
func (n *Names[T]) Sync() { n.synced, n.changes = maps.Clone(n.current), nil }

// AfterPowerLoss returns the synced directory with a random prefix of the later operations applied.
// Every surviving value is passed through transform.
func (n *Names[T]) AfterPowerLoss(r *rand.Rand, transform func(T) T) (after Names[T]) {
	names := maps.Clone(n.synced)
	if names == nil {
		names = map[string]T{}
	}
	for _, op := range n.changes[:r.IntN(len(n.changes)+1)] {
		op(names)
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		after.Put(name, transform(names[name]))
	}
	after.Sync()
	return after
}
