package slotstore

import (
	"errors"

	"github.com/rlserver/rlserver/snapshot"
)

var errSaveAfterClose = errors.New("the server is stopping and will save all buckets")

// Save writes a snapshot in the background, and calls done with the result.
func (p *Persister) Save(done func(error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		go done(errSaveAfterClose)
		return
	}
	p.tasks.Go(func() {
		select {
		case p.saves <- done:
		case <-p.done:
			done(errSaveAfterClose)
		}
	})
}

// continueSave writes the next piece of a snapshot. It first writes the journal for any waiting
// callers of flush; otherwise a series of snapshots would starve the client replies that wait for
// the disk.
func (p *Persister) continueSave(disk *snapshot.Disk) {
	p.flushWaiting(disk)
	p.timed(disk, disk.GoOn)
}

// pendingSave tracks a snapshot that Save has requested. The snapshot is written in small pieces,
// so that journal writes, and the client replies that wait for them, can proceed in between.
type pendingSave struct {
	waiting         []func(error)
	saves, failures int64 // the disk's counters when the snapshot began
}

// begin starts a snapshot and registers done to receive its result. If a snapshot is running, done
// gets the result of that one. This is safe because all changes up to the end of a snapshot are
// durable when it ends.
func (s *pendingSave) begin(disk *snapshot.Disk, now int64, done func(error)) {
	if len(s.waiting) == 0 {
		before := disk.Stats()
		s.saves, s.failures = before.Saves, before.Failures
		if err := disk.BeginSave(now); err != nil {
			done(err)
			return
		}
	}
	s.waiting = append(s.waiting, done)
}

// end passes the snapshot's result to all waiting callers of Save.
func (s *pendingSave) end(err error) {
	for _, done := range s.waiting {
		done(err)
	}
	s.waiting = nil
}

// poll notifies the waiting callers of Save if the snapshot is complete or has failed. why returns
// the cause of a failure.
func (s *pendingSave) poll(disk *snapshot.Disk, why func() error) {
	switch now := disk.Stats(); {
	case len(s.waiting) == 0:
	case now.Saves > s.saves:
		s.end(nil)
	case now.Failures > s.failures:
		s.end(why())
	}
}

// next returns the channel that makes the select in Persister.run write the snapshot's next piece.
// It is closed (always ready) while the snapshot needs more work, and otherwise nil (never ready).
func (s *pendingSave) next() <-chan struct{} {
	if len(s.waiting) == 0 {
		return nil
	}
	always := make(chan struct{})
	close(always)
	return always
}
