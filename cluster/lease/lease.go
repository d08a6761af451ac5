// Package lease ensures that two nodes never serve the same slot at the same time.
//
// The Raft log says who owns a slot. That is not enough, because an owner that is cut off does not
// learn that the log has given its slots away. So an owner serves only while it holds a lease:
// grants from a majority of the voters, which expire. A grant needs neither a disk nor the leader.
//
// # An example
//
// Nodes a, b and c are the voters, and a is the Raft leader. With [DefaultConfig], a grant lasts
// 1000 ms, and each node asks every voter for one every 200 ms. A message takes 10 ms. Node c has
// registered at index 3 of the Raft log. That number is its epoch, and its grants are bound to it.
//
// At 2000 ms, c sends a [Request] to all voters, and they grant it. The two sides count differently:
//
//   - c counts from when it sent the request, and keeps back 50 ms in which to send its last
//     replies. Its [Lease] ends at 2000 + 1000 - 50 = 2950.
//   - a and b count from when the request arrived, and add 2%, because their clocks may be 1% fast
//     while that of c is 1% slow. They are bound until 2010 + 1020 = 3030.
//
// So c always stops before a voter is free. At 2100, the network cuts c off:
//
//	2800  a has heard nothing from c for over 600 ms. From now on, it asks the voters every 100 ms
//	      to fence epoch 3, which means to refuse it all further grants. They are still bound.
//	2950  c stops serving. It still grants its own requests, but one voter of three is no majority.
//	3100  a asks again. It fences epoch 3 itself, and b does so at 3110.
//	3120  a has two votes of three, and proposes a [TakeOver]. That entry of the Raft log ends
//	      epoch 3, and gives the slots of c to a and b.
//
// Nobody has served these slots since 2950. That pause is the price of never having two owners.
// Node c cannot undo the takeover: a new lease needs two voters, and any two include a or b.
//
// At 3300, the network heals. The voters refuse the next request of c, so at 3420 it asks to
// [Register] again. It will get a new epoch, and has no slots until others hand some over to it.
//
// The Example of this package runs these steps. DESIGN.md has the rules for restarts, for changes
// of the voters, and for a [Handover], which moves slots between two living nodes.
//
// # Using a Node
//
// The package does no I/O, starts no goroutines and takes no locks. The caller passes the Raft state
// to [Node.Observe] and messages to [Node.Receive], and calls [Node.Tick] at the time that
// [Node.Due] names. Each of the three returns an [Output]. The caller first publishes its lease, and
// then sends its messages and proposes its entries. A Node must run on one goroutine that never
// waits for the disk or for Raft. In the names of messages, "promise" means grant and "withdraw"
// means fence.
//
// All times are nanoseconds of the local CLOCK_BOOTTIME, because a clock that stops during suspend
// would keep an expired lease valid. Times of different nodes are never compared.
//
// This package is not part of the API, and may change in any release.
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
	Phase int64 // the requests are due when the time plus Phase is a multiple of Tick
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

// Nonce uniquely identifies a registration, so that each run of a node can recognize its own in the
// Raft log.
type Nonce struct {
	Start uint64 // random nonzero number chosen each time the node starts
	Count uint64 // numbers the registrations since the node started, from 1
}

// Replicated is an immutable view of the Raft state at one log index. Every decision reads it, so
// its methods must not block or allocate. Callers must not modify the returned slices.
type Replicated interface {
	// Applied returns the Raft log index of this view.
	Applied() uint64
	// Epoch returns the Raft log index of the node's latest registration, or 0 if the node is down,
	// removed or unknown.
	Epoch(node NodeID) uint64
	// Nonce returns the nonce of the node's latest registration, even if that epoch has ended. It
	// returns the zero Nonce if the node never registered.
	Nonce(node NodeID) Nonce
	// Lease returns the lease time with which the node registered, in nanoseconds.
	Lease(node NodeID) int64
	// LongestLease returns the longest lease time among the nodes with a nonzero epoch.
	LongestLease() int64
	// Registered returns the nodes with a nonzero epoch, in a fixed order.
	Registered() []NodeID
	// Voters returns the committed voter set.
	Voters() []NodeID
	// VotersIndex returns the Raft log index of the latest voter change, or 0 if there is none.
	VotersIndex() uint64
	// Owner returns the slot's owner, or "" if it has none, and the slot version.
	Owner(slot uint16) (node NodeID, version uint64)
}
