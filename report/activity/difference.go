package activity

// Difference says how a member's replicated state compares with that of the others. The zero value is sound.
type Difference struct {
	From     []string // names of the members that had another state at the same index of the Raft log
	Outvoted bool     // they are a majority, and agree with each other
}
