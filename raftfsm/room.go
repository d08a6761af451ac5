package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/policy"
	buckets "github.com/rlserver/rlserver/snapshot"
)

const (
	// spareBytes is the disk space that the Raft log holds beyond its content, so that it can be written
	// after another program has filled the disk. Users' changes may take half of it. The rest is for
	// elections, registrations and slots, and lets the node start. A node that cannot store its vote exits.
	spareBytes = 1 << 20
	spareStep  = 128 << 10 // added to each allocation, so that few writes need one

	// bbolt keeps up to four entries in the last page, however large they are, and writes them to a
	// new place with each entry that it appends. Old copies are not free for reuse at once.
	lastPageEntries = 4
	lastPageCopies  = 2
)

// room keeps disk space allocated to the Raft log. The space belongs to the log's own file, because
// a program that keeps writing would take what the deletion of another file frees.
type room struct {
	path string
	node string // name of this node, for errors

	used      atomic.Int64 // bytes up to the end of the content
	copies    atomic.Int64 // bytes that the next writes may need for copies of the last page
	allocated atomic.Int64 // bytes at the start of the file that are known to have disk space

	written [lastPageEntries]entrySize // by index, so that measure need not read them back
}

type entrySize struct {
	index uint64
	bytes int
}

// note remembers the sizes of entries that are about to be written. No other write may be in progress.
func (r *room) note(entries []*raft.Log) {
	for _, e := range entries {
		r.written[e.Index%lastPageEntries] = entrySize{e.Index, len(e.Data)}
	}
}

// measure updates used and copies, and refills the spare space if possible. No write may be in progress. Errors
// are ignored, because the store's own calls report them.
func (r *room) measure(log raft.LogStore) {
	f, err := os.Open(r.path)
	if err != nil {
		return
	}
	defer f.Close() //nolint:errcheck // the file is read-only
	info, err := f.Stat()
	if err != nil {
		return
	}
	_, pages, pageSize, err := checkMetas(f, info.Size())
	if err != nil {
		return
	}
	copies := int64(0)
	last, _ := log.LastIndex()
	for i := range min(last, lastPageEntries) {
		var entry raft.Log
		if known := r.written[(last-i)%lastPageEntries]; known.index == last-i {
			copies += lastPageCopies * int64(known.bytes)
		} else if log.GetLog(last-i, &entry) == nil {
			copies += lastPageCopies * int64(len(entry.Data))
		}
	}
	r.used.Store(int64(pages) * pageSize)
	r.copies.Store(copies)
	_ = r.refill()
}

// refill allocates the spare space. It returns an error only if the disk is too full for that.
func (r *room) refill() error {
	// Count the copies twice, so that check still succeeds once they have been written.
	if err := r.allocate(r.used.Load()+2*r.copies.Load()+spareBytes, spareStep); system.IsDiskFull(err) {
		return err
	}
	return nil
}

// allocate makes sure that the first size bytes of the file have disk space. If they do not have it
// yet, it asks for extra bytes more.
func (r *room) allocate(size, extra int64) error {
	if r.allocated.Load() >= size {
		return nil
	}
	f, err := os.OpenFile(r.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	allocated, err := system.Allocate(f, size+extra)
	r.allocated.Store(allocated)
	if allocated >= size {
		err = nil
	}
	return errors.Join(err, f.Close())
}

// check returns an error if a user's change of the given size would leave less than half of the spare
// space. The error wraps policy.ErrNotWritten.
func (r *room) check(size int) error {
	more := r.copies.Load() + (1+lastPageCopies)*int64(size) + spareBytes/2
	err := r.allocate(r.used.Load()+more, 0)
	if err == nil {
		return nil
	}
	if system.IsDiskFull(err) {
		return r.fullError(err)
	}
	// This system cannot allocate space in advance.
	if free, err := buckets.Dir(filepath.Dir(r.path)).Free(); err == nil && free < more {
		return r.fullError(fmt.Errorf("%d bytes are free", free))
	}
	return nil
}

func (r *room) fullError(cause error) error {
	return fmt.Errorf("the disk of node %s is full (%w); %w", r.node, cause, policy.ErrNotWritten)
}

// refusedBySpace reports whether a transaction failed because the disk had no space for a page. bbolt
// has then left the log as it was, because it writes the page that commits a transaction last. A failed
// sync gives no such certainty.
func refusedBySpace(err error) bool {
	failed, ok := errors.AsType[*os.PathError](err)
	return ok && failed.Op == "write" && system.IsDiskFull(err)
}
