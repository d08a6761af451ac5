package backup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// ReadDirs passes the buckets in copies of nodes' directories to use, as parts of a backup. Each of dirs
// is a copy of buckets/, or has it. Of several copies of a bucket, the one with the least left is passed.
// ReadDirs changes no file, holds one slot in memory, and fails if a file is damaged. As when a node
// starts, the incomplete last write of a journal is no damage.
func ReadDirs(dirs []string, now int64, use func(Part) error) error {
	loaded, err1 := newScratchStore(state.ForDisk)
	merged, err2 := newScratchStore(0)
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	var copies []*dirCopy
	for _, dir := range dirs {
		c, err := openCopy(dir, loaded, now)
		if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		defer c.disk.Loaded() // closes the files
		copies = append(copies, c)
	}
	out := partBuilder{now: now, use: use}
	for slot := range uint16(state.Slots) {
		for _, c := range copies {
			if err := c.mergeSlot(slot, loaded, merged, now); err != nil {
				return fmt.Errorf("%s: %w", c.dir, err)
			}
		}
		if err := drain(merged, slot, now, out.add); err != nil {
			return err
		}
	}
	return out.flush()
}

func newScratchStore(collect state.Collector) (*state.Store, error) {
	seed := maphash.MakeSeed()
	return state.New(state.Config{
		MaxMemory: math.MaxInt64 / 2,
		Collect:   collect,
		Hash:      func(key []byte) uint64 { return maphash.Bytes(seed, key) },
		Rand:      func() uint64 { return 0 }, // only evictions need it
	})
}

// drain passes the buckets of a slot to use, and deletes them.
func drain(store *state.Store, slot uint16, now int64, use func(slot uint16, records []state.Record) error) (err error) {
	store.Records(slot, now, func(_ int64, records []state.Record) {
		if err == nil {
			err = use(slot, records)
		}
	})
	store.Install(slot, []state.Record{{Gone: true, All: true}}, now, state.ForDisk)
	store.Lose(slot, 0)
	return err
}

// dirCopy is one node's bucket files.
type dirCopy struct {
	dir    string
	disk   *snapshot.Disk
	damage error
}

func openCopy(dir string, store *state.Store, now int64) (*dirCopy, error) {
	c := &dirCopy{dir: dir}
	if info, err := os.Stat(filepath.Join(dir, "buckets")); err == nil && info.IsDir() {
		dir = filepath.Join(dir, "buckets")
	}
	events := snapshot.Events{Corrupt: func(file string, err error) {
		c.damage = cmp.Or(c.damage, fmt.Errorf("%s is damaged: %w", file, err))
	}}
	disk, found, err := snapshot.Open(snapshot.Config{FS: readOnly{snapshot.Dir(dir)}, Store: store, Events: events}, now)
	if err != nil {
		return nil, err
	}
	if !found.Any {
		c.damage = errors.New("it has no .snapshot or .journal file; want a copy of a node's buckets/")
	}
	if c.damage != nil {
		disk.Loaded()
		return nil, c.damage
	}
	c.disk = disk
	return c, nil
}

// mergeSlot replays a slot's files into loaded, and moves the result to merged.
func (c *dirCopy) mergeSlot(slot uint16, loaded, merged *state.Store, now int64) error {
	c.disk.Load(slot, now) // without damage, it lacks at most a bucket of the incomplete last write
	if c.damage != nil {
		return c.damage
	}
	return drain(loaded, slot, now, func(slot uint16, records []state.Record) error {
		for _, r := range records {
			if _, err := merged.Accounts.Restore(slot, r, now, Options{}); err != nil {
				return err
			}
		}
		return nil
	})
}

// partBuilder collects buckets into parts of one chunk each.
type partBuilder struct {
	now   int64
	use   func(Part) error
	chunk bytes.Buffer
	w     *snapshot.Writer // nil while no chunk is open
}

func (b *partBuilder) add(slot uint16, records []state.Record) (err error) {
	if b.w == nil {
		if b.w, err = snapshot.NewWriter(&b.chunk, snapshot.Header{Written: b.now}); err != nil {
			return err
		}
	}
	if err := b.w.Slot(&snapshot.Slot{Slot: slot, Written: b.now, Records: records}); err != nil {
		return err
	}
	if b.chunk.Len() < fullPart {
		return nil
	}
	return b.flush()
}

func (b *partBuilder) flush() error {
	if b.w == nil {
		return nil
	}
	if err := b.w.End(); err != nil {
		return err
	}
	part := Part{Kind: KindBuckets}
	part.add(b.chunk.Bytes())
	b.chunk.Reset()
	b.w = nil
	return b.use(part)
}

// readOnly is a directory that ignores all writes, so that snapshot.Open leaves a copy as it is.
type readOnly struct{ snapshot.Dir }

// Create implements snapshot.FS.
func (readOnly) Create(string) (snapshot.File, error) { return discard{io.Discard}, nil }

// Truncate implements snapshot.FS.
func (readOnly) Truncate(string, int64) error { return nil }

// Rename implements snapshot.FS.
func (readOnly) Rename(_, _ string) error { return nil }

// Remove implements snapshot.FS.
func (readOnly) Remove(string) error { return nil }

// Sync implements snapshot.FS.
func (readOnly) Sync() error { return nil }

// Free implements snapshot.FS.
func (readOnly) Free() (int64, error) { return math.MaxInt64, nil }

type discard struct{ io.Writer }

// Sync implements snapshot.File.
func (discard) Sync() error { return nil }

// Close implements snapshot.File.
func (discard) Close() error { return nil }
