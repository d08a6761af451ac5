package slotstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/disktime"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// Stats describes the work of a Persister since Start.
type Stats struct {
	snapshot.Stats

	LastSave         int64 // Unix nanoseconds of the last snapshot; 0 before the first
	RecordsSinceSave int64 // journal records since LastSave
	SaveErr          error // why the last snapshot failed, or nil
	JournalErr       error // why the journal is not being written, or nil
}

// Stats returns the current counters and errors of the journal and the snapshots.
func (p *Persister) Stats() (s Stats) {
	if disk := p.disk.Load(); disk != nil {
		s.Stats = disk.Stats()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.LastSave, s.RecordsSinceSave = p.lastSave, s.JournalRecords-p.recordsAtSave
	s.SaveErr, s.JournalErr = p.saveErr, p.journalErr
	return s
}

// NoteFree puts the current free bytes of the disk into the errors of Stats that name them.
func (p *Persister) NoteFree(free int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, why := range []*error{&p.journalErr, &p.saveErr} {
		if errors.Is(*why, snapshot.ErrReserve) {
			*why = fmt.Errorf("%w: %d bytes are free", snapshot.ErrReserve, free)
		}
	}
}

// Opened returns a channel that is closed when the files are indexed, so that slots
// can be used. If the files cannot be opened, it delivers the error once instead.
func (p *Persister) Opened() <-chan error { return p.opened }

// Loaded returns a channel that is closed when all slots are in memory.
func (p *Persister) Loaded() <-chan struct{} { return p.loaded }

var errLoading = errors.New("the node is loading buckets from disk")

// Starting returns an error until the bucket files are indexed, which lets slots load on demand.
func (p *Persister) Starting() error {
	if p.disk.Load() == nil {
		return errLoading
	}
	return nil
}

// Loading returns an error until all slots are in memory.
func (p *Persister) Loading() error {
	if !p.slots.allLoaded.Load() {
		return errLoading
	}
	return nil
}

func (p *Persister) journalError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.journalErr
}

// saveError returns the cause of a failed snapshot.
func (p *Persister) saveError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.journalErr, p.saveErr)
}

func (p *Persister) setJournalError(why error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.journalErr = why
}

func (p *Persister) recordSave(err error) {
	written := int64(0)
	if d := p.disk.Load(); d != nil {
		written = d.Stats().JournalRecords
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saveErr = err
	if err == nil {
		p.lastSave, p.recordsAtSave = p.now(), written
	}
}

func (p *Persister) events() snapshot.Events {
	return snapshot.Events{
		Torn: func(file string, at int64) {
			p.log.Warn("truncated the incomplete end of a file", "file", file, "at", at)
		},
		Corrupt: func(file string, err error) {
			p.log.Error("a part of a file cannot be read; the rest is used", "file", file, "err", err)
		},
		Aside: func(file, as string) { p.log.Warn("a damaged file is kept", "file", file, "as", as) },
		Stopped: func(err error) {
			p.setJournalError(err)
			p.log.Error("cannot write changes to disk; still serving, and retrying", "err", err)
		},
		Resumed: func() {
			p.setJournalError(nil)
			p.log.Info("changes are written to the disk again")
		},
		Saved: func(file string, bytes, records int64) {
			p.recordSave(nil)
			p.log.Debug("saved", "file", file, "bytes", bytes, "records", records)
		},
		Unsaved: func(err error) {
			p.recordSave(err)
			p.log.Error("cannot write a snapshot; still writing the journal, and retrying", "err", err)
		},
	}
}

const (
	probeFile     = "disk-probe"
	probeInterval = 2 * time.Second
	// A probe writes about 30 KB. So there are few while no bucket changes and no sync takes suspectSync.
	idleProbeInterval = 30 * time.Second
	suspectSync       = 100 * time.Millisecond
)

// timedFS times the syncs of journals. Those of a snapshot carry more data, and may take longer on a sound disk.
type timedFS struct {
	snapshot.FS

	timer *disktime.Timer
}

// Create implements snapshot.FS.
func (f timedFS) Create(name string) (snapshot.File, error) {
	file, err := f.FS.Create(name)
	if err != nil || !strings.HasSuffix(name, ".journal") {
		return file, err
	}
	return timedFile{file, f.timer}, nil
}

type timedFile struct {
	snapshot.File

	timer *disktime.Timer
}

// Sync implements snapshot.File.
func (f timedFile) Sync() error {
	end := f.timer.Begin()
	defer end(1)
	return f.File.Sync()
}

// timed runs one step of the disk's work. A disk can hang in any call, not only in a sync.
func (p *Persister) timed(disk *snapshot.Disk, step func(now int64)) {
	end := p.timer.Begin()
	defer end(0)
	begun, before, changed := p.now(), disk.Stats().JournalBytes, p.hasChanges()
	p.writing.Store(changed)
	p.unprobed.CompareAndSwap(false, changed)
	step(begun)
	after := disk.Stats()
	saved := !changed || after.JournalBytes > before
	if saved && !after.Stopped {
		p.savedUpTo.Store(begun)
	}
	p.writing.Store(false)
}

// hasChanges reports whether a bucket has changed since the journal has taken its slot's changes.
func (p *Persister) hasChanges() (changed bool) {
	p.slots.buckets.Changes.ChangedSlots(state.ForDisk, func(uint16) { changed = true })
	return changed
}

// Syncs says how long the journal has lately waited for the disk. It does not wait itself.
func (p *Persister) Syncs() activity.Syncs {
	s := activity.Syncs{Usual: p.timer.Usual(), Waiting: p.timer.Waiting()}
	unsaved := p.writing.Load() || p.hasChanges()
	if upTo := p.savedUpTo.Load(); unsaved && upTo != 0 {
		s.Unsaved = max(time.Duration(p.now()-upTo), 0) // the clock may have stepped back
	}
	return s
}

// watchDisk keeps the timer current until ctx ends.
func (p *Persister) watchDisk(ctx context.Context) {
	p.tasks.Go(func() { background.Every(ctx, disktime.LookEvery, func() { p.timer.Waiting() }) })
	if p.cfg.Probed != nil {
		p.tasks.Go(func() { background.Every(ctx, probeInterval, p.probe) })
	}
}

// probe syncs one byte if the journal syncs nothing, so that the disk of an idle node is timed too. It runs beside
// the journal, which with SyncOff must not wait for a sync. Errors are left to the journal and the check of the space.
func (p *Persister) probe() {
	needed := p.unprobed.Swap(false) || p.timer.Slowest() >= suspectSync || p.timer.IdleFor(idleProbeInterval)
	if !needed || !p.timer.IdleFor(probeInterval*3/4) {
		return
	}
	end := p.timer.Begin()
	defer end(1)
	file, err := p.cfg.Probed.Create(probeFile)
	if err != nil {
		return
	}
	_, _ = file.Write([]byte{'\n'})
	_ = file.Sync()
	_ = file.Close()
}
