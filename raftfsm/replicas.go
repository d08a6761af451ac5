package raftfsm

import "cmp"

// SetReplica is the command that records a node as the replica of slots, after the node has
// received their buckets. The slot versions do not change, because the owner stays the same.
type SetReplica struct {
	Owner        string // node id
	OwnerEpoch   uint64
	Replica      string // node id
	ReplicaEpoch uint64
	Slots        []SlotVersion
}

func (SetReplica) kind() Type { return typeSetReplica }
func (c SetReplica) append(b []byte) []byte {
	b = appendNumber(appendText(b, c.Owner), c.OwnerEpoch)
	b = appendNumber(appendText(b, c.Replica), c.ReplicaEpoch)
	return appendSlots(b, c.Slots)
}

func readSetReplica(d *decoder) SetReplica {
	return SetReplica{
		Owner: readID(d), OwnerEpoch: d.Uvarint(),
		Replica: readID(d), ReplicaEpoch: d.Uvarint(), Slots: readSlots(d),
	}
}

// apply sets the replica of all listed slots, or of none if any check fails.
func (c SetReplica) apply(s *state, index uint64) Result {
	if c.Replica == c.Owner {
		return refuse("node %s cannot be its own replica", c.Owner)
	}
	if err := cmp.Or(s.checkOwner(c.Replica, c.ReplicaEpoch), s.checkOwner(c.Owner, c.OwnerEpoch, c.Slots...)); err != nil {
		return refuse("%v", err)
	}
	slots := s.mutableSlots()
	replica := slots.add(c.Replica)
	for _, sv := range c.Slots {
		slots.replicas[sv.Slot] = replica
	}
	return Result{Version: index}
}
