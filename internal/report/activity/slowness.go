package activity

import "time"

// Slowness is what one member or gateway knows about slow members. It has their names.
type Slowness struct {
	Late    []string // those that keep answering this node late or not at all, sorted
	Drained string   // the one that the leader has drained for being slow
}

// Resources is what a member uses of its machine.
type Resources struct {
	Memory, MaxMemory int64         // for buckets, in bytes
	CPU               time.Duration // since the start
	Cores             int           // that the process may use
	AutoDrain         bool          // --auto-drain
}
