package activity

import "time"

// Resources is what a member uses of its machine.
type Resources struct {
	Memory, MaxMemory int64         // for buckets, in bytes
	CPU               time.Duration // since the start
	Cores             int           // that the process may use
	AutoDrain         bool          // --auto-drain
}
