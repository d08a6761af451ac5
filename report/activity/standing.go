package activity

// Standing is what a member knows about its cluster as a whole.
type Standing struct {
	Cluster   string // the ID
	Leader    string // a name, or "" if none is known
	Home      string // a name, or "" if the slots are spread
	Applied   uint64 // Raft log index
	Rebalance Rebalance
	ToMove    int // slots
}

// Rebalance says whether slots move by themselves.
type Rebalance string

// The values of Rebalance, as replies spell them.
const (
	RebalanceOn     Rebalance = "on"
	RebalanceEven   Rebalance = "even"
	RebalancePaused Rebalance = "paused"
	RebalanceRests  Rebalance = "rests until the members change"
)

// Moves reports whether slots move by themselves.
func (r Rebalance) Moves() bool { return r == RebalanceOn || r == RebalanceEven }

// The states of a member.
const (
	StateAlive       = "alive"
	StateDraining    = "draining"
	StateUnreachable = "unreachable"
)

// Risks describes the counts that a cluster lacks or could lose at once.
type Risks struct {
	Awaited []Awaited // by node name
	Zones   []Zone    // by name

	GivenUp     uint64 // slots whose counts were given up, since the cluster began
	GivenUpFrom string // the node that was last awaited in vain
}

// Awaited counts the slots that wait for the copy of one node.
type Awaited struct {
	Node string
	All  int // slots that are served without their earlier counts
	Last int // slots that go on from another copy, and may lack only the last changes
}

// Missing describes the slots that are served without their earlier counts.
type Missing struct {
	Slots  int
	Nodes  []string // the names of the nodes that they await, sorted
	Coming bool     // one of these nodes runs, so it is about to report its copies
}

// Zone says what the loss of a failure zone would take.
type Zone struct {
	Name       string
	BothCopies int  // slots whose owner and replica are in the zone
	Majority   bool // the voters outside the zone are no majority
}

// GivenUpPast returns the part of Risks.GivenUp that some node has reported for long enough.
func (r Report) GivenUpPast() (past uint64) {
	for i := range r.Health {
		past = max(past, r.Health[i].GivenUpPast)
	}
	return past
}
