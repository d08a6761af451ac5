// Package history describes the changes that operators have made, and how to reverse them.
package history

import "fmt"

// LargeChange is the size in bytes above which a change travels through the Raft log in pieces and has more time.
// A program that sends such a change must wait longer for the answer.
const LargeChange = 256 << 10

// Entrance is the way by which a change reached the server.
type Entrance string

// The entrances.
const (
	RESP     Entrance = "resp"
	HTTP     Entrance = "http" // the admin server, which also serves the subcommands and the status page
	Embedded Entrance = "embedded"
)

// Origin says who made a change, when and how.
type Origin struct {
	Time     int64 // Unix nanoseconds
	User     string
	Entrance Entrance
	Action   string // such as "set policy" or "block"
	// Writes of one user with the same Batch, unless it is empty, are one change, such as the parts of an import.
	Batch string
}

// undoAction is the Action of an undo. It is stored on disk.
const undoAction = "undo %d"

// AsUndoOf returns o as the origin of the undo of a change, which joins no batch.
func (o Origin) AsUndoOf(id uint64) Origin {
	o.Action = fmt.Sprintf(undoAction, id)
	o.Batch = ""
	return o
}

// undoes returns the ID of the change that o has undone, or 0.
func (o Origin) undoes() (id uint64) {
	_, _ = fmt.Sscanf(o.Action, undoAction, &id) // it fails for any other action
	return id
}

// Erased is a bucket that a reset has refilled.
type Erased struct {
	Policy string // empty for a key of RL.ALLOW
	Bucket string // as it is shown, so without an API key
	Client string // what a key pattern must match; empty if the bucket has no client
	Units  int64  // the used units; -1 if they are not known
	// Partial says that an undo or a failed node might have brought more units back.
	Partial bool
	// Detoured says that the bucket stands for a quota, whatever its policy is now.
	Detoured bool
}
