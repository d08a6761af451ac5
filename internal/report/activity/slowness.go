package activity

import "time"

// Slowness is what one member or gateway knows about slow members. It has their names.
type Slowness struct {
	Late    []string // those that keep answering this node late or not at all, sorted
	Drained string   // the one that the leader has drained for being slow

	Suspect  string // the one that is slow for its peers, even apart from its requests; a gateway does not know it
	Obstacle string // why the leader does not drain Suspect, or "" if it is about to
}

// size is an upper bound for the encoded size.
func (s *Slowness) size() int {
	return len(s.Drained) + len(s.Suspect) + len(s.Obstacle) + 5*nameOverhead + sizeOfNames(s.Late)
}

// Resources is what a member uses of its machine.
type Resources struct {
	Memory, MaxMemory int64         // for buckets, in bytes
	CPU               time.Duration // since the start
	Cores             int           // that the process may use
	AutoDrain         bool          // --auto-drain
}
