package harness

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/snapshot"
)

// Hangs is the time of a sync that no test outlasts.
const Hangs = 24 * time.Hour

// SimulatedDisk is the disk of one simulated process. The next start of the node finds a sound one.
type SimulatedDisk struct {
	process context.Context // ends with the process, which then waits for no sync

	syncs        atomic.Int64
	syncTime     atomic.Int64
	snapshotTime atomic.Int64
	changed      background.Signal
	free         atomic.Pointer[int64] // nil for the real space
}

// Disk returns the disk of a simulated server.
func (s *Server) Disk() *SimulatedDisk { return s.simulated.disk }

// SetSyncTime sets how long each sync takes, including those in progress.
func (d *SimulatedDisk) SetSyncTime(each time.Duration) {
	d.syncTime.Store(int64(each))
	d.changed.Notify()
}

// SetSnapshotSyncTime sets how much longer each sync of a snapshot of buckets takes.
func (d *SimulatedDisk) SetSnapshotSyncTime(more time.Duration) { d.snapshotTime.Store(int64(more)) }

// SetFree sets the free space that the disk reports. No write fails for that.
func (d *SimulatedDisk) SetFree(bytes int64) { d.free.Store(&bytes) }

// Syncs returns how many syncs have begun.
func (d *SimulatedDisk) Syncs() int64 { return d.syncs.Load() }

// sync takes the time of one sync. It fails if the process ends meanwhile.
func (d *SimulatedDisk) sync() error {
	d.syncs.Add(1)
	for begun := time.Now(); ; {
		changed := d.changed.Next()
		left := time.Duration(d.syncTime.Load()) - time.Since(begun)
		if left <= 0 {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(left):
		case <-d.process.Done():
			return errKilled
		}
	}
}

// storing takes the time of a write to the Raft log, which syncs twice.
func (d *SimulatedDisk) storing() {
	_ = d.sync() // a write may reach the disk although its process has ended
	_ = d.sync()
}

type simulatedFS struct {
	snapshot.FS

	disk *SimulatedDisk
}

// Create implements snapshot.FS.
func (f simulatedFS) Create(name string) (snapshot.File, error) {
	file, err := f.FS.Create(name)
	return simulatedFile{file, f.disk, strings.Contains(name, ".snapshot")}, err
}

// Sync implements snapshot.FS.
func (f simulatedFS) Sync() error {
	if err := f.disk.sync(); err != nil {
		return err
	}
	return f.FS.Sync()
}

// Free implements snapshot.FS.
func (f simulatedFS) Free() (int64, error) {
	if free := f.disk.free.Load(); free != nil {
		return *free, nil
	}
	return f.FS.Free()
}

type simulatedFile struct {
	snapshot.File

	disk       *SimulatedDisk
	isSnapshot bool
}

// Sync implements snapshot.File.
func (f simulatedFile) Sync() error {
	if more := time.Duration(f.disk.snapshotTime.Load()); f.isSnapshot && more > 0 {
		background.Sleep(f.disk.process, more)
	}
	if err := f.disk.sync(); err != nil {
		return err
	}
	return f.File.Sync()
}
