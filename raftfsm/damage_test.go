package raftfsm

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// A Raft log keeps the page size of the machine that created it.
func TestLogWithOtherPageSize(t *testing.T) {
	for _, size := range []int{1 << 10, 4 << 10, 16 << 10, 64 << 10} {
		dir := t.TempDir()
		must(t, os.MkdirAll(filepath.Dir(logPath(dir)), 0o700))
		db, err := bbolt.Open(logPath(dir), 0o600, &bbolt.Options{PageSize: size})
		must(t, err)
		must(t, db.Close())
		bolt, err := openStore(dir)
		must(t, err)
		var entries []*raft.Log
		for i := range uint64(1000) { // enough for branch pages
			entries = append(entries, &raft.Log{Index: i + 1, Data: make([]byte, 200)})
		}
		must(t, bolt.StoreLogs(entries))
		must(t, bolt.Close())
		if err := checkLog(dir, "c"); err != nil {
			t.Errorf("pages of %d bytes: %v", size, err)
		}

		file, err := os.ReadFile(logPath(dir))
		must(t, err)
		file[size+30]++
		must(t, os.WriteFile(logPath(dir), file, 0o600))
		if checkLog(dir, "c") == nil {
			t.Errorf("pages of %d bytes: damage to the second meta page was not found", size)
		}
	}
}
