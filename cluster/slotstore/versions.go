package slotstore

import (
	"sync/atomic"

	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// versionTable records how recent the local buckets of each slot are. A slot gets a higher version
// with each change of its owner, so buckets of an older version may lack the charges that other
// owners have made since.
type versionTable struct {
	versions  [state.Slots]atomic.Uint64
	sequences [state.Slots]atomic.Uint64 // number of the last replication update sent or received
}

// stamp returns how recent the local buckets of a slot are: their slot version, and the sequence
// number of the last replication update.
func (t *versionTable) stamp(slot uint16) raftfsm.Stamp {
	return raftfsm.Stamp{Version: t.versions[slot].Load(), Sequence: t.sequences[slot].Load()}
}

// meta implements snapshot.Config.Meta. It returns the slot version and the replication sequence
// number to save with a slot's buckets.
func (t *versionTable) meta(slot uint16) (version, sequence uint64) {
	return t.versions[slot].Load(), t.sequences[slot].Load()
}

func stampOf(section *snapshot.Slot) raftfsm.Stamp {
	return raftfsm.Stamp{Version: section.Version, Sequence: section.Sequence}
}
