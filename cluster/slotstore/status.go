package slotstore

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/rlserver/rlserver/snapshot"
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
