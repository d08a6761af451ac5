package cli

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/snapshot/backup"
)

// Only a complete backup deletes files, and is reported to the node.
func TestBackupKeep(t *testing.T) {
	const (
		oldest, old = "rlserver-19980101T000000Z.backup", "rlserver-19990101T000000Z.backup"
		future      = "rlserver-29990101T000000Z.backup"
		abandoned   = "." + old + ".123.tmp"
	)
	for _, test := range []struct {
		keep, story string
		code, added int
		deleted     []string
	}{
		{"4", "", 0, 1, []string{abandoned}},
		{"3", "report fails", 0, 1, []string{abandoned, oldest}},
		{"1", "", 0, 1, []string{abandoned, oldest, old, future}},
		{"1", "cut off", 1, 0, nil},
		{"1", "incomplete", 0, 1, nil},
		{"0", "", 1, 0, nil},
		{"", "", 1, 0, nil},
		{"7d", "", 1, 0, nil},
	} {
		dir := t.TempDir()
		files := []string{oldest, old, future, abandoned, old + ".gz", "rlserver-mine.backup", "." + future + ".1.tmp"}
		for _, name := range files {
			servertest.ReplaceFile(t, filepath.Join(dir, name), nil)
		}
		var reported atomic.Bool
		got := runAgainst(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == adminapi.BackupSavedPath {
				if reported.Store(true); test.story == "report fails" {
					w.WriteHeader(http.StatusForbidden)
				}
				return
			}
			sendDomain(func(file *backup.Writer, _ *http.Request) {
				if test.story != "cut off" {
					_ = file.End()
				}
			})(w, r)
			if test.story == "incomplete" {
				w.Header().Set(http.TrailerPrefix+adminapi.WarningTrailer, "counts are missing")
			}
		}, "backup", "--keep", test.keep, dir)
		left, _ := os.ReadDir(dir)
		if got.code != test.code || len(left) != len(files)+test.added-len(test.deleted) || reported.Load() != (test.deleted != nil) {
			t.Errorf("%+v: %+v, reported: %t, left: %v", test, got, reported.Load(), left)
		}
		for _, name := range files {
			if _, err := os.Stat(filepath.Join(dir, name)); (err != nil) != slices.Contains(test.deleted, name) {
				t.Errorf("%+v: %s: %v", test, name, err)
			}
		}
	}
}
