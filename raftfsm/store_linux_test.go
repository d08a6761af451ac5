package raftfsm

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/rlserver/rlserver/internal/base/system"
)

// openFillable opens a Raft log. After fill, its disk refuses every write for lack of space.
func openFillable(t *testing.T) (bolt *raftboltdb.BoltStore, fill func()) {
	t.Helper()
	var file *os.File
	open := func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		file, err = os.OpenFile(name, flag, mode)
		return file, err
	}
	bolt, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(t.TempDir(), "log.db"), BoltOptions: &bbolt.Options{OpenFile: open}})
	must(t, err)
	t.Cleanup(func() { must(t, bolt.Close()) })
	return bolt, func() {
		full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
		must(t, err)
		defer full.Close()
		must(t, unix.Dup3(int(full.Fd()), int(file.Fd()), unix.O_CLOEXEC)) // bbolt still reads the log through its mapping
	}
}

func TestFullDiskIsFatalOnlyIfRaftCannotGoOn(t *testing.T) {
	for name, c := range map[string]struct {
		entry   raft.LogType
		leads   bool
		deleted uint64 // the entry that is deleted first, if any
		fatal   bool
	}{
		"a leader's command":                 {entry: raft.LogCommand, leads: true},
		"a leader's configuration":           {entry: raft.LogConfiguration, leads: true, fatal: true},
		"a follower's configuration":         {entry: raft.LogConfiguration},
		"after the oldest entry was deleted": {entry: raft.LogCommand, deleted: 1},
		"after the newest entry was deleted": {entry: raft.LogCommand, deleted: 2, fatal: true},
	} {
		t.Run(name, func(t *testing.T) {
			bolt, fill := openFillable(t)
			var fatal error
			s := newStore(bolt, time.Now, func(err error) { fatal = err })
			s.leads = func() bool { return c.leads }
			must(t, s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}))
			if c.deleted != 0 {
				must(t, s.DeleteRange(c.deleted, c.deleted))
			}
			last, err := s.LastIndex()
			must(t, err)
			fill()
			if err := s.StoreLog(&raft.Log{Index: last + 1, Type: c.entry}); !system.IsDiskFull(err) {
				t.Fatalf("the write: %v", err)
			}
			if (fatal != nil) != c.fatal {
				t.Errorf("the fatal error is %v; want one: %t", fatal, c.fatal)
			}
		})
	}
}
