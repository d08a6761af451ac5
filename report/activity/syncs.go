package activity

import "time"

// Syncs says how long a node has lately waited for its disk, in the journal and in the Raft log. The zero value is sound.
type Syncs struct {
	Usual   time.Duration `json:"usual,omitempty"`   // what most of the latest syncs have taken, so that one long sync does not count
	Waiting time.Duration `json:"waiting,omitempty"` // how long the oldest unfinished one has run
	Unsaved time.Duration `json:"unsaved,omitempty"` // the age of the oldest count that the journal may lack; 0 if it has all
}
