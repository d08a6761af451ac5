package slotstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/disktime"
	"github.com/rlserver/rlserver/snapshot"
)

// DiskConfig configures a Persister.
type DiskConfig struct {
	Dir     string      // directory of the bucket files; it is created if necessary
	FS      snapshot.FS // accesses Dir
	Node    string      // node name for the file headers
	Sync    snapshot.SyncPolicy
	Reserve int64 // bytes that must stay free on the disk
	Log     *slog.Logger

	// Probed, if not nil, is a directory on the same disk, in which a small file is synced while the journal is idle.
	Probed snapshot.FS
	// Now is the monotonic clock that times the disk. If it is nil, the Store's date is used.
	Now func() time.Time
	// MayOpen, if not nil, keeps the files untouched until it is closed.
	MayOpen <-chan struct{}
	// BeforeLoad, if not nil, learns when buckets were last written, if there are any. It may correct the clock.
	BeforeLoad func(written int64)
}

// Persister keeps the buckets of a Store on disk. One goroutine opens the files, appends changed
// buckets to the journal file, and writes a snapshot of all buckets on Close.
type Persister struct {
	cfg   DiskConfig
	slots *Store
	now   func() int64
	log   *slog.Logger
	disk  atomic.Pointer[snapshot.Disk] // nil until the files are indexed

	timer     *disktime.Timer
	writing   atomic.Bool  // the step in progress began with changed buckets
	unprobed  atomic.Bool  // buckets have changed since the last call of probe
	savedUpTo atomic.Int64 // the journal has all changes before this time, in Unix nanoseconds; 0 before the first step

	opened   chan error
	loaded   chan struct{}
	saves    chan func(error)
	flushes  chan chan struct{}
	stop     chan bool     // true requests a final snapshot
	done     chan struct{} // closed when run has ended
	closeErr error         // result of the final snapshot; valid after done
	tasks    sync.WaitGroup

	mu            sync.Mutex
	closed        bool  // no more tasks may start
	journalErr    error // why the journal is not being written
	saveErr       error // why the last snapshot failed
	lastSave      int64 // time of the last snapshot, in Unix nanoseconds
	recordsAtSave int64 // journal records written up to lastSave
}

// diskInterval is the shortest time between two calls of snapshot.Disk.Tick, which writes changed buckets
// to disk when they are due.
const diskInterval = 50 * time.Millisecond

// NewPersister returns a Persister for slots. It touches no file before Start.
func NewPersister(slots *Store, cfg DiskConfig) *Persister {
	if cfg.Now == nil {
		cfg.Now = func() time.Time { return time.Unix(0, slots.now()) }
	}
	return &Persister{
		cfg: cfg, slots: slots, now: slots.now, log: cfg.Log, timer: disktime.New(cfg.Now),
		opened: make(chan error, 1), loaded: make(chan struct{}),
		saves: make(chan func(error)), flushes: make(chan chan struct{}),
		stop: make(chan bool), done: make(chan struct{}),
	}
}

// Start opens and loads the files in the background. restarted is true if the data
// directory already had a Raft log; otherwise any files are a restored backup.
// The caller must hold the lock on the directory, and call Close or Abort later.
func (p *Persister) Start(restarted bool) { p.tasks.Go(func() { p.run(restarted) }) }

func (p *Persister) run(restarted bool) {
	defer close(p.done)
	if p.cfg.MayOpen != nil {
		select {
		case <-p.cfg.MayOpen:
		case <-p.stop:
			p.slots.open(nil, snapshot.Found{})
			return
		}
	}
	disk, err := p.open(restarted)
	if err != nil {
		p.opened <- err
		return
	}
	p.disk.Store(disk)
	close(p.opened)
	ctx, stopWatching := context.WithCancel(context.Background())
	defer stopWatching()
	p.watchDisk(ctx)
	loaded := p.loaded // nil after disk.Loaded was called
	finishLoading := func() {
		if loaded != nil {
			<-loaded
			disk.Loaded()
			loaded = nil
		}
	}
	tick := time.NewTimer(diskInterval)
	defer tick.Stop()
	var s pendingSave
	for {
		select {
		case <-loaded:
			finishLoading()
		case <-tick.C:
			begun := p.now()
			p.timed(disk, disk.Tick)
			pause := max(time.Duration(disk.Due(begun)-begun), diskInterval)
			tick.Reset(pause - max(time.Duration(p.now()-begun), 0)) // the clock may have stepped back
		case <-s.next():
			p.continueSave(disk)
		case done := <-p.saves:
			// A client can see that all slots are loaded, and request a save, before this loop has
			// handled the end of loading.
			finishLoading()
			report := func(err error) {
				if err != nil {
					p.recordSave(err)
				}
				done(err)
			}
			p.timed(disk, func(now int64) { s.begin(disk, now, report) })
		case first := <-p.flushes:
			p.flushWaiting(disk, first)
		case save := <-p.stop:
			finishLoading() // otherwise the snapshot would lack the slots that are not loaded yet
			if !save {
				disk.Abort()
				s.end(errClosed)
				return
			}
			if p.closeErr = disk.Close(p.now()); p.closeErr != nil {
				p.log.Error("the buckets were not saved; the next start loads the data written so far", "err", p.closeErr)
			}
			s.end(p.closeErr)
			return
		}
		s.poll(disk, p.saveError)
	}
}

// open indexes the files and starts to load the slots.
func (p *Persister) open(restarted bool) (*snapshot.Disk, error) {
	begun := p.now()
	files := snapshot.Config{
		FS: timedFS{p.cfg.FS, p.timer}, Store: p.slots.buckets, Meta: p.slots.meta, Node: p.cfg.Node, Sync: p.cfg.Sync,
		Events:  p.events(),
		Reserve: max(p.cfg.Reserve, 1), // package snapshot would replace 0 with its default
	}
	disk, found := (*snapshot.Disk)(nil), snapshot.Found{}
	// The directory entry must be durable too, because a start that finds no files
	// assumes that no data was lost.
	err := errors.Join(os.MkdirAll(p.cfg.Dir, 0o750), snapshot.Dir(filepath.Dir(p.cfg.Dir)).Sync())
	if err != nil {
		err = fmt.Errorf("cannot create the bucket directory: %w", err)
	} else if disk, found, err = snapshot.Open(files, begun); err != nil {
		err = fmt.Errorf("the buckets in %s cannot be loaded: %w", p.cfg.Dir, err)
	}
	if err == nil && found.Written != 0 && p.cfg.BeforeLoad != nil {
		took := p.now() - begun
		p.cfg.BeforeLoad(found.Written)
		begun = p.now() - took
	}
	restored := found.Any && !restarted
	if restored {
		clear(found.Slots) // the slot versions of a backup refer to another cluster's Raft log
	}
	p.slots.open(disk, found)
	if err != nil {
		return nil, err
	}
	p.tasks.Go(func() {
		if restored {
			defer p.Save(func(error) {}) // snapshot the restored buckets; a failure is logged
		}
		defer close(p.loaded)
		p.slots.loadAll()
		if found.Any {
			s := disk.Stats()
			p.log.Info("buckets loaded", "records", s.Loaded, "took", time.Duration(p.now()-begun).String(),
				"clean", found.Clean, "no-room", s.NoRoom, "damaged", s.Corrupt, "torn", s.Torn)
		}
	})
	return disk, nil
}

// Close writes a final snapshot, closes the files and waits for all goroutines.
// All decisions must have ended. Only the first Close or Abort has an effect.
func (p *Persister) Close() error {
	p.shutdown(true)
	return p.closeErr
}

// Abort is like Close but writes nothing. The next start treats it as a crash.
func (p *Persister) Abort() { p.shutdown(false) }

func (p *Persister) shutdown(save bool) {
	select {
	case p.stop <- save:
	case <-p.done:
	}
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.tasks.Wait()
}

// Durable waits until all changes are on disk if the sync policy is SyncAlways.
func (p *Persister) Durable() {
	if p.cfg.Sync != snapshot.SyncAlways {
		return
	}
	_ = p.flush() // if the disk write fails, it is logged and the replies are still sent
}

var errClosed = errors.New("the server is stopping")

// flush writes all changed buckets to disk now, and waits for the result.
func (p *Persister) flush() error {
	synced := make(chan struct{})
	select {
	case p.flushes <- synced:
		<-synced
		return p.journalError()
	case <-p.done:
		return errClosed
	}
}

// flushWaiting serves all waiting callers of flush, if any, with one write.
func (p *Persister) flushWaiting(disk *snapshot.Disk, waiting ...chan struct{}) {
	for more := true; more; {
		select {
		case next := <-p.flushes:
			waiting = append(waiting, next)
		default:
			more = false
		}
	}
	if len(waiting) == 0 {
		return
	}
	p.timed(disk, disk.Write)
	for _, w := range waiting {
		close(w)
	}
}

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
