package backup

import (
	"io"
	"math"

	"github.com/rlserver/rlserver/snapshot"
)

// readOnly is a directory that ignores all writes, so that snapshot.Open leaves a copy as it is.
type readOnly struct{ snapshot.Dir }

// Create implements snapshot.FS.
func (readOnly) Create(string) (snapshot.File, error) { return discard{io.Discard}, nil }

// Truncate implements snapshot.FS.
func (readOnly) Truncate(string, int64) error { return nil }

// Rename implements snapshot.FS.
func (readOnly) Rename(_, _ string) error { return nil }

// Remove implements snapshot.FS.
func (readOnly) Remove(string) error { return nil }

// Sync implements snapshot.FS.
func (readOnly) Sync() error { return nil }

// Free implements snapshot.FS.
func (readOnly) Free() (int64, error) { return math.MaxInt64, nil }

type discard struct{ io.Writer }

// Sync implements snapshot.File.
func (discard) Sync() error { return nil }

// Close implements snapshot.File.
func (discard) Close() error { return nil }
