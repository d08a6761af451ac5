package commands

import "github.com/rlserver/rlserver/report/activity"

// Cluster is the backend of RL.NODE.*, RL.SLOT.* and RL.CLUSTER.STATUS. It must be safe for
// concurrent use.
//
// Change, Move and Rebalance do not block. They call done once within a bounded time, from any
// goroutine and possibly before they return. The error wraps policy.ErrNotWritten or
// policy.ErrOutcomeUnknown, or is the reason why the change was refused.
type Cluster interface {
	// Nodes returns the members, sorted by name.
	Nodes() []NodeInfo
	// Change applies change to the named member.
	Change(change NodeChange, name string, done func(error))
	// Slots returns the slot ranges and their owners, ascending and without overlap.
	Slots() []SlotRange
	// Move hands the slots first to last over to a node.
	Move(first, last uint16, to string, done func(error))
	// Rebalance sets the rebalancing mode to on, even or paused.
	Rebalance(mode activity.Rebalance, done func(error))
	// Rank returns the reply to RL.NODE.RANK.
	Rank() int
	// Status returns the fields of RL.CLUSTER.STATUS in display order.
	Status() []Field
}

// NodeChange is an operation on a cluster member.
type NodeChange uint8

// The operations of the RL.NODE.* commands.
const (
	NodeAdd           NodeChange = iota // allow a node to join, even if it was removed
	NodeRemove                          // hand the member's slots over, and remove it
	NodePromote                         // make the member a Raft voter
	NodeDrain                           // hand the member's slots over, and assign it no new ones
	NodeUndrain                         // allow the member to own slots again
	NodeForceWithdraw                   // take the member's slots over without waiting for it
)

// NodeInfo describes one member.
type NodeInfo struct {
	Name    string
	ID      string // 40 hex digits
	Addr    string // host:port for Redis clients
	BusAddr string // host:port for other nodes; empty without a cluster bus
	Role    string // leader, voter or nonvoter
	State   string // alive, draining, dead, ...
	Slots   int    // number of slots that the node owns
	Epoch   uint64 // Raft log index at which the node last registered
}

// SlotRange is a range of consecutive slots with the same owner, replica and version.
type SlotRange struct {
	First, Last uint16
	Owner       string // empty if the slots have no owner
	Replica     string // empty if the slots have no replica
	Version     uint64
}

// Field is one line of RL.CLUSTER.STATUS.
type Field struct{ Name, Value string }
