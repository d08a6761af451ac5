package activity

// Openness is what a node lets a caller do without a password. A greater value allows more.
type Openness uint8

// The values are sent to other nodes, and must not change.
const (
	OpenForNothing Openness = iota + 1
	OpenForUse
	OpenForChanges
)
