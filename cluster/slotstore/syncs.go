package slotstore

import (
	"context"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/disktime"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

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
