package slotstore

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// Store tracks, for each slot, whether its buckets on this node are loaded from disk, how recent
// they are, and whether another node is handing them over. It is safe for concurrent use.
type Store struct {
	loader
	versionTable

	mu         sync.Mutex          // serializes changes to whole slots, and guards the fields below
	incoming   [state.Slots]uint64 // epoch (ID of one start) of the node handing the slot to this one, or 0
	receivedAt [state.Slots]int64  // when another node last sent data, in Unix nanoseconds
	empty      [state.Slots]bool   // no data has arrived since Release cleared the slot
	awaited    map[uint16]awaitedCopy
}

// New returns a Store for buckets. now returns Unix nanoseconds. Load blocks
// until a Persister has opened the files.
func New(buckets *state.Store, now func() int64) *Store {
	for slot := range uint16(state.Slots) {
		buckets.Changes.Rest(state.ForReplica, slot) // track no changes for replicas: none exists yet
	}
	return &Store{
		loader:  loader{buckets: buckets, now: now, opened: make(chan struct{})},
		awaited: map[uint16]awaitedCopy{},
	}
}

// open takes each slot's version and sequence number from the files found on disk, and unblocks
// Load. disk is nil if the files cannot be used.
func (s *Store) open(disk *snapshot.Disk, found snapshot.Found) {
	for slot, one := range found.Slots {
		s.versions[slot].Store(one.Version)
		s.sequences[slot].Store(one.Sequence)
	}
	s.disk, s.dataLost = disk, found.Any && !found.CleanStop
	close(s.opened)
}

// Prepare implements cluster.Counts. It readies a slot before this node serves it as the owner, and
// returns how much data was lost. It deletes the local buckets if the slot's entry in the Raft log
// shows that they are stale, and records a data loss if charges may be missing. The first owner of
// a slot keeps the buckets from its time as a standalone node.
func (s *Store) Prepare(slot uint16, is raftfsm.Slot) (lost cluster.Loss) {
	s.Load(slot)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.incoming[slot], s.empty[slot] = 0, false
	had := s.stamp(slot)
	switch {
	case !is.GoesOn(had.Version) && s.awaited[slot].gaps.Need(had, raftfsm.Stamp{}):
		lost = cluster.LostLast // the other copies add what this one lacks
	case !is.GoesOn(had.Version):
		s.clearSlot(slot)
		lost = cluster.LostAll
	case is.LacksLast(had.Version):
		lost = cluster.LostLast
	}
	s.buckets.SetCopy(slot, false)
	begun := had.Begin(is.Version)
	s.sequences[slot].Store(begun.Sequence)
	s.versions[slot].Store(begun.Version)
	if lost != cluster.LostNothing {
		s.buckets.Lose(slot, max(s.now(), s.buckets.LossAt(slot)+1)) // the journal gets the new version with it
	} else if had.Version == 0 {
		s.buckets.Changes.Anew(state.ForDisk, slot) // on disk, version 0 would mean that this node has no copy
	}
	return lost
}

// keepUnassigned is how long this node keeps received buckets of a slot without being its replica.
// The delay is needed because the Raft log names a node as the replica only after it has received
// all buckets of the slot.
const keepUnassigned = int64(time.Minute)

// Release implements cluster.Counts. It deletes the local buckets of a slot that another node owns.
// It keeps them if this node is the replica, has yet to return them, is receiving the slot in a handover, or
// has received data for it in the last minute (keepUnassigned).
func (s *Store) Release(slot uint16, version, epoch uint64, isReplica bool) {
	s.Load(slot)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buckets.Changes.Rest(state.ForReplica, slot) // stop tracking changes: only a slot's owner replicates
	if s.empty[slot] {
		return
	}
	recent := s.receivedAt[slot] != 0 && s.now()-s.receivedAt[slot] < keepUnassigned
	// Buckets received in a handover are kept regardless of their age, because the Raft log may
	// confirm the change of owner much later.
	inHandover := s.incoming[slot] == epoch && s.versions[slot].Load() == version
	if s.incoming[slot] != 0 && (recent || inHandover) {
		// This node is about to own the slot. Do not mark it as a replica, because the buckets of
		// replicas are evicted first.
		return
	}
	s.buckets.SetCopy(slot, true)
	if _, awaited := s.awaited[slot]; awaited || isReplica || recent {
		return
	}
	s.versions[slot].Store(0)
	s.sequences[slot].Store(0)
	s.clearSlot(slot)
	s.empty[slot] = true
}

// clearSlot deletes all buckets of a slot and its record of a data loss.
func (s *Store) clearSlot(slot uint16) {
	s.buckets.Install(slot, []state.Record{{Gone: true, All: true}}, s.now(), 0)
	s.buckets.Lose(slot, 0)
}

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

// loader loads each slot from disk exactly once.
type loader struct {
	buckets *state.Store
	now     func() int64

	opened   chan struct{}  // closed when the files are indexed; disk and dataLost are valid from then on
	disk     *snapshot.Disk // nil if the files cannot be used
	dataLost bool           // the last stop was not clean, so the files may lack charges

	loads     [state.Slots]sync.Once
	allLoaded atomic.Bool
}

// Load returns when the buckets of a slot are in memory. The first caller reads
// them from disk, which takes well under a millisecond for a few dozen buckets.
func (l *loader) Load(slot uint16) {
	if l.allLoaded.Load() {
		return
	}
	<-l.opened
	l.loads[slot].Do(func() {
		if l.disk == nil {
			return
		}
		// Record a possible data loss now, so that the buckets of policies with ONLOSS empty have
		// no units at their first decision.
		if all := l.disk.Load(slot, l.now()); l.dataLost || !all {
			l.buckets.Lose(slot, l.now())
		}
	})
}

// loadAll loads the remaining slots. It leaves one processor free for clients.
func (l *loader) loadAll() {
	var next atomic.Int32
	var loading sync.WaitGroup
	for range max(runtime.GOMAXPROCS(0)-1, 1) {
		loading.Go(func() {
			for slot := next.Add(1) - 1; slot < state.Slots; slot = next.Add(1) - 1 {
				l.Load(uint16(slot))
			}
		})
	}
	loading.Wait()
	l.allLoaded.Store(true)
}
