package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// keptLayout is the name of a file of backup --keep, as a layout for the time in UTC. The names sort by age.
const keptLayout = "rlserver-20060102T150405Z.backup"

// pruneBackups deletes the oldest files of backup --keep beside newest, so that keep remain. newest always stays,
// even if the clock was set back. It also deletes what a killed command has left at least a day ago.
func (c *call) pruneBackups(newest string, keep int) error {
	dir := filepath.Dir(newest)
	entries, err := os.ReadDir(dir)
	kept := 1
	for _, entry := range slices.Backward(entries) {
		name := entry.Name()
		_, isBackup := keptAt(name)
		switch {
		case !entry.Type().IsRegular() || name == filepath.Base(newest):
		case isBackup && kept < keep:
			kept++
		case isBackup || isAbandoned(name):
			failure := os.Remove(filepath.Join(dir, name))
			if failure == nil {
				fmt.Fprintf(c.Stdout, "%s: deleted\n", filepath.Join(dir, name))
			}
			err = errors.Join(err, failure)
		}
	}
	if err != nil {
		return fmt.Errorf("%s was written, but older backups were not deleted: %w", newest, err)
	}
	return nil
}

func keptAt(name string) (_ time.Time, ok bool) {
	at, err := time.Parse(keptLayout, name)
	return at, err == nil && at.Format(keptLayout) == name
}

// isAbandoned reports whether name is an old temporary file of replaceBackup.
func isAbandoned(name string) bool {
	rest, temporary := strings.CutSuffix(name, ".tmp")
	rest, hidden := strings.CutPrefix(rest, ".")
	at, ok := keptAt(strings.TrimSuffix(rest, filepath.Ext(rest)))
	return temporary && hidden && ok && time.Since(at) > 24*time.Hour
}
