package cluster

import "github.com/rlserver/rlserver/raftfsm"

// News measures replicated changes: the number of changed buckets, and the number of extra units
// that would be allowed if the changes were lost.
type News struct {
	Buckets int64
	Units   int64
}

// Counts stores the buckets of the slots that this node owns or replicates. Its methods must be
// safe for concurrent use. This package does not interpret the encoded data.
type Counts interface {
	// Prepare is called before this node first serves a slot under a new slot version, because the
	// local buckets may be stale. It returns how much of the slot's data was lost.
	Prepare(slot uint16, info raftfsm.Slot) Loss
	// Release lets the store delete its buckets of a slot that another node owns. It is called
	// periodically, with the slot version and the owner's epoch (the Raft log index of its
	// registration). The buckets must stay if this node is the slot's replica (follows), or if a
	// handover to this node can still be committed.
	Release(slot uint16, version, epoch uint64, follows bool)

	// Changed calls visit for each slot with changes that Gather has not sent yet.
	Changed(visit func(slot uint16))
	// NextChange returns a channel that is closed when Changed may have one more slot.
	NextChange() <-chan struct{}
	// Gather replicates the slots' buckets that changed since its last call, or all their buckets
	// if whole is set. It passes them to send in parts: messages that the replica applies with
	// Follow. It stops at the first error of send and does not resend those changes later. skipped
	// lists the slots whose local data has another version. Only one goroutine at a time may gather
	// a slot.
	Gather(slots []raftfsm.SlotVersion, whole bool, send func(part []byte) error) (skipped []uint16, err error)
	// Follow applies, on the replica, a message (part) that Gather produced on the slots' owner.
	// epoch identifies that owner's registration. Follow skips slots for which owned returns false.
	// missing lists the slots that must be sent again in full (a resync), because the part is not
	// the next update of the local data or buckets were evicted here. news counts the changes,
	// except those of a resync.
	Follow(part []byte, epoch uint64, owned func(slot uint16, version uint64) bool) (missing []uint16, news News, err error)

	// Known, Newer and Take recover changes from a replica after a restart. Known lists the data
	// versions on this node's disk. On the replica, Newer returns the data that is newer, and the
	// rest of the list if one reply cannot hold it all. Take applies that data and returns the
	// number of updated slots.
	Known(slots []raftfsm.SlotVersion) (known []byte)
	Newer(known []byte) (part, rest []byte, err error)
	Take(part []byte) (slots int, err error)
}
