package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/raftfsm"
)

// Every slot of this node has a replica on another node. One stream per replica node sends the
// changed buckets every 50 ms, one message (a "part") at a time. A slow or paused replica node does
// not delay the other streams. Its backlog takes no memory on this node, because unsent changes are
// tracked by dirty bits on the buckets. A stream whose replica has everything rests until the next change.
//
// A slot is copied completely (a resync) before the Raft log names its replica. So a takeover finds
// the data on the node that the log names.

const (
	streamEvery = 50 * time.Millisecond
	// resyncTime is how long, in each streamEvery interval, a stream may start copying whole slots
	// to its replica. The limit keeps these copies from delaying changed buckets.
	resyncTime = streamEvery / 2
	// resyncSlots is the maximum number of whole slots copied to a replica in one batch.
	resyncSlots = 64
	// streamTimeout is how long a replica may take to confirm one message of buckets.
	streamTimeout = 2 * time.Second
	// commitEvery is how often, while slots are being copied to a new replica, that replica is
	// recorded in the Raft log for the finished slots.
	commitEvery = time.Second
)

// replicator keeps the replicas of this node's slots up to date.
type replicator struct {
	n       *Node
	counts  Counts
	plan    atomic.Pointer[replicaPlan] // never nil
	syncs   [slots]slotSync
	streams map[string]*replicaStream // by node ID; used only by the run goroutine
	sent    atomic.Uint64             // total bytes sent to replicas
	planned background.Signal         // follows each new plan

	ctx       context.Context // canceling it stops all streams
	stop      context.CancelFunc
	finishing chan struct{} // closed to make the streams send their last changes and stop
	running   sync.WaitGroup
	ended     chan struct{} // closed when all streams have stopped
}

// slotSync records which replica has received all data of a slot.
type slotSync struct {
	busy    atomic.Bool    // set while a stream has claimed the slot; guards the other fields
	stream  *replicaStream // the stream whose replica is in sync; nil if a resync is needed
	version uint64         // the slot version that the replica has
}

func newReplicator(n *Node) *replicator {
	r := &replicator{n: n, counts: n.cfg.Counts, streams: map[string]*replicaStream{}, finishing: make(chan struct{}), ended: make(chan struct{})}
	r.ctx, r.stop = context.WithCancel(n.ctx)
	r.plan.Store(planReplicas(n.raft.View(), n.raft.ID()))
	return r
}

// lastRound is how long a stopping node may take to send its last changes to the replicas.
const lastRound = 250 * time.Millisecond

// maxLastRound caps the time in which a stopping node sends its last changes to the replicas,
// whatever --raft-multiplier is, so that a paused replica cannot delay the stop further.
const maxLastRound = time.Second

// finish sends the last changes and stops the streams. Call it after the last decision, so that a
// later snapshot is at least as new as the replicas.
func (r *replicator) finish() {
	close(r.finishing)
	late := time.AfterFunc(min(r.n.scaled(lastRound), maxLastRound), r.stop)
	defer late.Stop()
	<-r.ended
}

// run plans the replicas again after each change of the Raft log, and starts and stops streams to
// match.
func (r *replicator) run() {
	defer close(r.ended)
	defer r.running.Wait()
	for r.ctx.Err() == nil {
		next := planReplicas(r.n.raft.View(), r.n.raft.ID())
		r.updateStreams(next)
		r.plan.Store(next)
		r.planned.Notify()
		changed, cancelWait := r.n.raft.Reached(next.view.Index + 1)
		select {
		case <-r.ctx.Done():
		case <-r.finishing:
			cancelWait()
			return
		case <-changed:
			background.Sleep(r.ctx, streamEvery) // handle a burst of log entries in one pass
		}
		cancelWait()
	}
}

// updateStreams keeps one stream for each peer in the plan. A peer with a new epoch gets a new
// stream, because a restarted peer may have lost the data sent earlier.
func (r *replicator) updateStreams(p *replicaPlan) {
	old := r.streams
	r.streams = map[string]*replicaStream{}
	for _, id := range p.peers {
		m, _ := p.view.Member(id)
		s := old[id]
		if s == nil || s.epoch != m.Epoch {
			s = r.newStream(id, m.Epoch)
		} else {
			delete(old, id)
		}
		if s != nil {
			r.streams[id] = s
		}
		p.streams = append(p.streams, s)
	}
	for _, s := range old {
		s.stop()
	}
}

// replicaStream sends changed buckets to one replica node, until that node restarts.
type replicaStream struct {
	r      *replicator
	peer   string // the replica's node ID
	epoch  uint64
	client *bus.Client
	ctx    context.Context
	stop   context.CancelFunc
	turn   chan struct{} // semaphore for round and sendNow

	changed    []raftfsm.SlotVersion       // reused list of the slots with unsent changes
	payload    []byte                      // buffer reused by send
	contended  bool                        // a claim failed because another stream held the slot
	complete   *replicaPlan                // the plan for which the replica has all its slots
	committed  atomic.Pointer[replicaPlan] // the plan for which the Raft log names this replica for all its slots
	committing atomic.Bool
	commitAt   int64        // earliest Boottime for the next commitReplica during a resync
	syncedAt   atomic.Int64 // the replica has all changes made before this Boottime

	restsUntil atomic.Pointer[<-chan struct{}] // the next change, while the stream rests; otherwise nil
}

// newStream starts a stream to a replica. It returns nil if no client can be created; run retries
// after the next change of the Raft log.
func (r *replicator) newStream(id string, epoch uint64) *replicaStream {
	p, err := r.n.peer(id)
	if err != nil {
		return nil
	}
	s := &replicaStream{r: r, peer: id, epoch: epoch, client: p.stream, turn: make(chan struct{}, 1)}
	s.ctx, s.stop = context.WithCancel(r.ctx)
	s.syncedAt.Store(r.n.cfg.Boottime())
	r.running.Go(s.run)
	return s
}

func (s *replicaStream) run() {
	tick := time.NewTicker(streamEvery)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.r.finishing:
			s.takeTurn()
			return
		case <-tick.C:
			s.roundOrRest(tick.C)
		}
	}
}

// roundOrRest runs a round. If that had nothing to do, it waits for a changed bucket or a new plan.
func (s *replicaStream) roundOrRest(tick <-chan time.Time) {
	changed, planned := s.r.counts.NextChange(), s.r.planned.Next()
	if idle := s.takeTurn(); !idle {
		return
	}
	s.restsUntil.Store(&changed)
	select {
	case <-changed:
	case <-planned:
	case <-s.r.finishing:
	case <-s.ctx.Done():
	}
	s.syncedAt.Store(s.r.n.cfg.Boottime() - int64(streamEvery)) // as if the last round had been on time
	s.restsUntil.Store(nil)
	select {
	case <-tick: // a tick from during the rest would send the first change alone
	default:
	}
}

// lag returns the maximum age of a change that the replica has not received.
func (s *replicaStream) lag() time.Duration {
	changed := s.restsUntil.Load()
	if changed == nil {
		return time.Duration(s.r.n.cfg.Boottime() - s.syncedAt.Load())
	}
	select {
	case <-*changed:
		return streamEvery // the stream is about to wake
	default:
		return 0
	}
}

// takeTurn runs a round for the current plan.
func (s *replicaStream) takeTurn() (idle bool) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	return s.round(s.r.plan.Load())
}

// round updates the replica once: it sends the changed buckets, copies whole slots that the replica
// lacks until resyncTime is over, and records the replica in the Raft log. It does nothing while
// the replica is disconnected. idle is true if nothing had changed, and nothing is left to do for p.
func (s *replicaStream) round(p *replicaPlan) (idle bool) {
	if _, connected := s.client.Peer(); !connected {
		return false
	}
	clock := s.r.n.cfg.Boottime
	begun := clock()
	s.changed = s.changed[:0]
	s.contended = false
	s.r.counts.Changed(func(slot uint16) {
		if s.claim(p, slot, true) {
			s.changed = append(s.changed, raftfsm.SlotVersion{Slot: slot, Version: p.version(slot)})
		}
	})
	idle = len(s.changed) == 0 && !s.contended && s.complete == p
	ok := s.sendSlots(s.changed, false)
	if !ok || s.complete != p {
		s.complete = nil
	}
	for ok && s.complete == nil && clock()-begun < int64(resyncTime) && s.r.n.MayAnswer() {
		missing, done := s.claimUnsynced(p)
		if done {
			s.complete = p
		}
		ok = len(missing) > 0 && s.sendSlots(missing, true) || done
	}
	s.commitReplica(p, begun)
	// Until the Raft log names this replica, a takeover would use the former one, which gets no more changes.
	synced := ok && s.complete == p && s.committed.Load() == p
	if synced {
		s.syncedAt.Store(begun)
	}
	return idle && synced
}

// claim locks a slot so that only this stream sends its buckets, and reports whether it succeeded.
// The plan must assign the slot to this stream. If inSync is true, the replica must already have
// the slot's data; otherwise the slot must need a full copy (a resync).
func (s *replicaStream) claim(p *replicaPlan, slot uint16, inSync bool) bool {
	if p.stream(slot) != s {
		return false
	}
	f := &s.r.syncs[slot]
	if !f.busy.CompareAndSwap(false, true) {
		s.contended = true
		return false
	}
	if (f.stream == s && f.version == p.version(slot)) == inSync {
		return true
	}
	f.busy.Store(false)
	return false
}

// claimUnsynced locks and returns up to resyncSlots slots that this stream must copy to its replica
// in full. done is true if no such slot is left.
func (s *replicaStream) claimUnsynced(p *replicaPlan) (batch []raftfsm.SlotVersion, done bool) {
	s.contended = false
	for slot := range uint16(slots) {
		if len(batch) == resyncSlots {
			return batch, false
		}
		if s.claim(p, slot, false) {
			batch = append(batch, raftfsm.SlotVersion{Slot: slot, Version: p.version(slot)})
		}
	}
	return batch, len(batch) == 0 && !s.contended
}

// sendSlots sends the slots' changed buckets to the replica, or all their buckets if resync is set.
// The caller must have locked the slots with claim; sendSlots unlocks them. It reports whether the
// replica is now up to date.
func (s *replicaStream) sendSlots(all []raftfsm.SlotVersion, resync bool) bool {
	if len(all) == 0 {
		return true
	}
	missing := map[uint16]bool{}
	skipped, err := s.r.counts.Gather(all, resync, func(part []byte) error { return s.send(part, missing) })
	for _, slot := range skipped {
		missing[slot] = true
	}
	for _, sv := range all {
		f := &s.r.syncs[sv.Slot]
		f.stream, f.version = s, sv.Version
		if err != nil || missing[sv.Slot] {
			f.stream = nil
		}
		f.busy.Store(false)
	}
	// Schedule a full copy of every slot that the replica lacks. That may include slots outside
	// this batch, whose buckets the replica has evicted.
	for slot := range missing {
		if f := &s.r.syncs[slot]; f.busy.CompareAndSwap(false, true) {
			if f.stream == s {
				f.stream = nil
			}
			f.busy.Store(false)
		}
	}
	return err == nil && len(missing) == 0
}

// send sends one message of encoded buckets to the replica. It adds the slots that the replica
// wants to receive again in full to missing.
func (s *replicaStream) send(part []byte, missing map[uint16]bool) error {
	ctx, cancel := context.WithTimeout(s.ctx, s.r.n.scaled(streamTimeout))
	defer cancel()
	s.r.sent.Add(uint64(len(part)))
	s.payload = append(binary.AppendUvarint(s.payload[:0], uint64(s.lag().Milliseconds())), part...)
	answer, err := s.client.Call(ctx, callChanges, s.payload)
	if err != nil {
		return err
	}
	for r := wire.NewReader(answer); r.Len() > 0; {
		slot := r.AtMost(slots - 1)
		if r.Err() != nil {
			return errors.New("cannot decode the reply")
		}
		missing[uint16(slot)] = true
	}
	return nil
}

// commitReplica records the peer in the Raft log as the replica of the slots that it has
// completely. The write runs on its own goroutine, so that it does not delay the stream.
func (s *replicaStream) commitReplica(p *replicaPlan, now int64) {
	if s.committed.Load() == p || s.complete != p && now < s.commitAt || !s.committing.CompareAndSwap(false, true) {
		return
	}
	s.commitAt = now + int64(s.r.n.scaled(commitEvery))
	c := raftfsm.SetReplica{Owner: p.self.ID, OwnerEpoch: p.self.Epoch, Replica: s.peer, ReplicaEpoch: s.epoch}
	number := p.view.NodeNumber(s.peer)
	for slot := range uint16(slots) {
		if current := p.view.ReplicaNumber(slot); (current != number || current == 0) && s.claim(p, slot, true) {
			s.r.syncs[slot].busy.Store(false)
			c.Slots = append(c.Slots, raftfsm.SlotVersion{Slot: slot, Version: p.version(slot)})
		}
	}
	if len(c.Slots) == 0 {
		if s.complete == p {
			s.committed.Store(p)
		}
		s.committing.Store(false)
		return
	}
	s.r.n.loops.Go(func() {
		defer s.committing.Store(false)
		// The replica's disk may still have an old copy. One that cannot write is named too, for the copy in its memory.
		err := s.saveReplica(s.ctx)
		if err != nil && !bus.CallRefused(err) {
			return // the next round tries again
		}
		_, err = s.r.n.raft.Propose(s.ctx, c)
		// A refusal only means that the plan is outdated, and the next one should not wait.
		if err != nil && !raftfsm.Refused(err) && s.ctx.Err() == nil {
			s.r.n.cfg.Log.Debug("cannot record the replica in the Raft log; retrying", "slots", len(c.Slots), "err", err)
			background.Sleep(s.ctx, s.r.n.scaled(commitEvery))
		}
	})
}

// Follower describes a node that holds replicas of this node's slots. It is unrelated to Raft
// followers.
type Follower struct {
	Node string        // the replica node's name
	Lag  time.Duration // maximum age of a change that the replica has not received
}

// Followers returns the current and planned replica nodes of this node's slots.
func (n *Node) Followers() (all []Follower) {
	r := n.replicas.Load()
	if r == nil {
		return nil
	}
	p := r.plan.Load()
	for i, s := range p.streams {
		if s != nil && slices.Contains(p.replicaOf[:], uint16(i)+1) {
			all = append(all, Follower{n.nameOf(s.peer), s.lag()})
		}
	}
	return all
}

// SentToReplicas returns the total bytes of bucket data sent to replicas.
func (n *Node) SentToReplicas() uint64 {
	if r := n.replicas.Load(); r != nil {
		return r.sent.Load()
	}
	return 0
}

// Unfollowed returns the number of this node's slots whose replica is missing or down.
func (n *Node) Unfollowed() (count int) { return unfollowed(n.raft.View(), n.raft.ID()) }

func unfollowed(view *raftfsm.View, owner string) (count int) {
	for replica, slots := range view.Followers(owner) {
		if m, _ := view.Member(replica); m.Epoch == 0 {
			count += slots
		}
	}
	return count
}

// lagStatus formats the lag of each replica as name=milliseconds.
func (n *Node) lagStatus() string {
	var all []string
	for _, f := range n.Followers() {
		all = append(all, fmt.Sprintf("%s=%d", f.Node, f.Lag.Milliseconds()))
	}
	return strings.Join(all, " ")
}

// replicaPlan assigns a replica to each of this node's slots, for one Raft view.
type replicaPlan struct {
	view      *raftfsm.View
	self      raftfsm.Member
	peers     []string         // sorted node IDs of the replicas
	streams   []*replicaStream // one stream for each entry of peers
	replicaOf [slots]uint16    // index into peers plus 1; 0 if the slot has no replica or another owner
}

// planReplicas spreads the replicas of a node's slots evenly over the other members that accept
// slots, or over all that are up if none does. An existing replica keeps up to an eighth more than
// its portion, because a new replica must be sent all buckets of the slot. Replicas get consecutive
// slots, so that a takeover leaves few ranges. Members in the node's own zone are the last resort.
// The home gives all its replicas to its heir.
func planReplicas(view *raftfsm.View, self string) *replicaPlan {
	p := &replicaPlan{view: view}
	p.self, _ = view.Member(self)
	isSelf := func(id string) bool { return id == self }
	p.peers = slices.DeleteFunc(acceptingMembers(view), isSelf)
	if len(p.peers) == 0 {
		p.peers = slices.DeleteFunc(membersUp(view), isSelf)
		slices.Sort(p.peers)
	}
	p.peers = preferOtherZones(view, self, p.peers)
	if len(p.peers) == 0 || p.self.Epoch == 0 {
		return p
	}
	portion := view.Owned(self)/len(p.peers) + 1
	has := make([]int, len(p.peers))
	heir := -1
	if view.Home == self {
		heir = slices.Index(p.peers, view.Heir())
	}
	give := func(slot uint16, peer int) {
		p.replicaOf[slot] = uint16(peer) + 1
		has[peer]++
	}
	number, peers := view.NodeNumber(self), map[uint16]int{}
	for i, id := range p.peers {
		if n := view.NodeNumber(id); n != 0 {
			peers[n] = i
		}
	}
	var free []uint16
	for slot := range uint16(slots) {
		if owner, _ := view.OwnerNumber(slot); owner != number || number == 0 {
			continue
		}
		if peer, ok := peers[view.ReplicaNumber(slot)]; ok && heir < 0 && has[peer] < portion+portion/8 {
			give(slot, peer)
		} else {
			free = append(free, slot)
		}
	}
	pieces := raftfsm.Cut(free, has)
	if heir >= 0 {
		clear(pieces)
		pieces[heir] = free
	}
	for i, piece := range pieces {
		for _, slot := range piece {
			// A node must return its copy before it gets a new one. Until then, the present replica stays.
			if !view.Gaps(slot).Awaits(p.peers[i]) {
				give(slot, i)
			} else if peer, ok := peers[view.ReplicaNumber(slot)]; ok {
				give(slot, peer)
			}
		}
	}
	return p
}

// stream returns the stream to a slot's replica, or nil. A node's first plan has no streams.
func (p *replicaPlan) stream(slot uint16) *replicaStream {
	if n := p.replicaOf[slot]; n != 0 && p.streams != nil {
		return p.streams[n-1]
	}
	return nil
}

// version returns the slot version in the plan's Raft view.
func (p *replicaPlan) version(slot uint16) uint64 {
	_, version := p.view.OwnerNumber(slot)
	return version
}

// preferOtherZones returns the peers outside the zone of self, or all if there are none.
func preferOtherZones(view *raftfsm.View, self string, peers []string) []string {
	others := slices.DeleteFunc(slices.Clone(peers), func(id string) bool { return view.SameZone(self, id) })
	if len(others) == 0 {
		return peers
	}
	return others
}
