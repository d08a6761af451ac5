package activity

// Standing is what a member knows about its cluster as a whole.
type Standing struct {
	Cluster   string // the ID
	Leader    string // a name, or "" if none is known
	Applied   uint64 // Raft log index
	Rebalance Rebalance
	ToMove    int // slots
}

// Rebalance says whether slots move by themselves.
type Rebalance string

// The values of Rebalance, as replies spell them.
const (
	RebalanceOn     Rebalance = "on"
	RebalancePaused Rebalance = "paused"
	RebalanceRests  Rebalance = "rests until the members change"
)

// The states of a member.
const (
	StateAlive       = "alive"
	StateDraining    = "draining"
	StateUnreachable = "unreachable"
)
