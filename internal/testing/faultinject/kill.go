package faultinject

import (
	"os"
	"strings"

	"github.com/rlserver/rlserver/snapshot"
)

// The points at which a server can kill itself. A test selects one by writing its text to the file
// that the environment variable TEST_KILL_FILE names. The last two points work only if
// TEST_SERVED_FILE is set too.
const (
	PointLog        = "before the Raft log is written"
	PointSync       = "before the journal is synced"
	PointSynced     = "after the journal was synced"
	PointRename     = "before a snapshot is renamed"
	PointRenamed    = "after a snapshot was renamed"
	PointSlotStops  = "when the node stops serving a slot"
	PointSlotStarts = "when the node starts serving a slot"
)

// killer is the path of the file in which a test names the point at which the server must kill
// itself. The path comes from the environment variable TEST_KILL_FILE. If it is empty, the server
// never kills itself.
type killer string

// at is called when the server reaches a kill point. If the file k names that point, at deletes the
// file and kills this process.
func (k killer) at(point string) {
	if k == "" {
		return
	}
	if text, err := os.ReadFile(string(k)); err != nil || string(text) != point {
		return
	}
	_ = os.Remove(string(k)) // otherwise the next process would die at the same point
	_ = must(os.FindProcess(os.Getpid())).Kill()
	select {}
}

type killFS struct {
	snapshot.FS

	kill killer
}

// Create implements snapshot.FS. It creates a file whose Sync can kill the process at a point that
// the test selects.
func (f killFS) Create(name string) (snapshot.File, error) {
	file, err := f.FS.Create(name)
	if !strings.HasPrefix(name, "buckets-") {
		return file, err
	}
	return killFile{file, f.kill}, err
}

// Rename implements snapshot.FS. It renames a file, and kills the process before or after that if
// the test selected PointRename or PointRenamed.
func (f killFS) Rename(from, to string) error {
	f.kill.at(PointRename)
	err := f.FS.Rename(from, to)
	f.kill.at(PointRenamed)
	return err
}

type killFile struct {
	snapshot.File

	kill killer
}

// Sync implements snapshot.File. It syncs the file, and kills the process before or after that if
// the test selected PointSync or PointSynced.
func (f killFile) Sync() error {
	f.kill.at(PointSync)
	err := f.File.Sync()
	f.kill.at(PointSynced)
	return err
}
