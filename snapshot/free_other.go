//go:build !linux && !darwin && !windows

package snapshot

import "math"

// Free implements FS. It reports unlimited space on this platform, so only a failed write reveals a
// full disk.
func (d Dir) Free() (int64, error) { return math.MaxInt64, nil }
