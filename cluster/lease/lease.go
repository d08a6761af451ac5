// Package lease ensures that two nodes never serve the same slot at the same time.
//
// The Raft log records the owner of each slot, but an owner may serve only while it holds a lease:
// time-limited grants from a majority of the voters. Grants need neither a disk nor the Raft
// leader. They are bound to an epoch, the Raft log index at which a node registered. Before the
// slots of a silent node are taken over, a majority of the voters must fence its epoch, which means
// refusing it all further grants. DESIGN.md states the rules. In exported names, "promise" means
// grant and "withdraw" means fence.
//
// The package does no I/O, starts no goroutines and takes no locks. The caller passes in messages,
// the time and views of the Raft state, and gets back messages, proposals and the lease. A Node
// must run on one goroutine that never waits for the disk or for Raft.
//
// All times are nanoseconds of the local CLOCK_BOOTTIME, because a clock that stops during suspend
// would keep an expired lease valid. Times of different nodes are never compared.
package lease

// NodeID is a node's random id, 1 to maxID bytes long.
type NodeID string

// maxID is the maximum length of a NodeID, in bytes.
const maxID = 64

// Config configures one node. Rho must be equal on all nodes; the other fields may differ.
// Durations are in nanoseconds.
type Config struct {
	Self  NodeID
	Lease int64 // duration of a grant
	Tick  int64 // interval between grant requests
	Poll  int64 // interval at which the leader asks voters to stop granting to silent nodes
	// Guard is how much earlier a lease ends than its grants. It leaves time to send a reply after
	// the last check of the lease.
	Guard int64
	Rho   int64 // maximum error of a clock's rate, in parts per million
}

// DefaultConfig returns settings with which a crashed owner is replaced in 1.0 to 1.4 s.
func DefaultConfig(self NodeID) Config {
	return Config{
		Self:  self,
		Lease: 1_000_000_000,
		Tick:  200_000_000,
		Poll:  100_000_000,
		Guard: 50_000_000,
		Rho:   10_000,
	}
}

// stretch adds the worst-case clock drift to d. It returns how far the fastest allowed clock
// advances while the slowest advances by d: d(1+rho)/(1-rho), rounded up. d must be from 0 to
// one hour.
func (c Config) stretch(d int64) int64 {
	const million = 1_000_000
	slow := million - c.Rho
	return (d*(million+c.Rho) + slow - 1) / slow
}

// Lease is a node's time-limited right to serve its slots. The node must call Valid before it
// charges a request, and again before it sends the reply. The zero Lease is never valid.
type Lease struct {
	Epoch  uint64 // the node's epoch for which the lease was granted
	Voters uint64 // Raft log index of the voter set that granted the lease
	Until  int64  // expiry on the local clock, with Config.Guard already subtracted
	Sole   bool   // the node is the only voter, so the lease does not expire
}

// Valid reports whether node self may serve its slots at time now. It returns false as soon as view
// shows a different epoch or voter set, so other goroutines can safely keep a copy of a Lease.
func (l Lease) Valid(view Replicated, self NodeID, now int64) bool {
	return l.Epoch != 0 &&
		view.Epoch(self) == l.Epoch &&
		view.VotersIndex() == l.Voters &&
		(l.Sole || now < l.Until)
}

// quorum returns the smallest majority of n voters.
func quorum(n int) int { return n/2 + 1 }
