package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/raftfsm"
)

// Call kinds on the stream lane, the connection that carries buckets between members. See also
// callCopy, callReturn and callSafeguard.
const (
	// callChanges sends changed buckets to a replica. The request is the replication lag in ms and
	// data for Counts.Follow. The reply lists the slots that must be sent again in full.
	callChanges byte = 2
	// callNewer asks a replica for buckets that are newer than the caller's disk. The request is a
	// Counts.Known list. The reply is the list's unprocessed rest (length-prefixed) and the data.
	callNewer byte = 3
)

// catchUpTime is how long a starting node waits for newer data from its replicas.
const catchUpTime = time.Second

// handleStream handles the calls that transfer buckets: a handover, a returning copy, changes for this replica, or a
// restarted node's request for newer data.
func (n *Node) handleStream(from *bus.Conn, kind byte, payload []byte, reply bus.Reply) {
	switch {
	case kind == callCopy:
		n.handovers.receiveCopy(from, payload, reply)
	case kind == callReturn && n.cfg.Copies != nil:
		n.returner.receiveReturn(from, payload, reply)
	case kind == callSafeguard, kind == callSave:
		n.handleSave(from, kind, payload, reply)
	case kind == callChanges && n.cfg.Counts != nil:
		n.applyChanges(from.Peer().Node, payload, reply)
	case kind == callNewer && n.cfg.Counts != nil:
		part, rest, err := n.cfg.Counts.Newer(payload)
		sendOrRefuse(reply, append(wire.AppendBytes(nil, rest), part...), err)
	default:
		reply.Refuse(fmt.Sprintf("unknown call kind %d: upgrade this node", kind))
	}
}

// applyChanges stores the changed buckets that an owner sent to this replica. It ignores slots that
// the sender no longer owns according to the Raft log, and those whose copy this node has yet to return.
func (n *Node) applyChanges(from string, part []byte, reply bus.Reply) {
	lag, size := binary.Uvarint(part)
	view := n.raft.View()
	sender, _ := view.Member(from)
	number := view.NodeNumber(from)
	missing, news, err := n.cfg.Counts.Follow(part[max(size, 0):], sender.Epoch, func(slot uint16, version uint64) bool {
		if latest := n.raft.View(); latest != view {
			view, number = latest, latest.NodeNumber(from)
		}
		owner, current := view.OwnerNumber(slot)
		return number != 0 && owner == number && current == version && !n.awaited(slot)
	})
	if err != nil {
		reply.Refuse(err.Error())
		return
	}
	n.losses.record(from, n.cfg.Now(), time.Duration(lag)*time.Millisecond, news)
	var answer []byte
	for _, slot := range missing {
		answer = binary.AppendUvarint(answer, uint64(slot))
	}
	reply.Send(answer)
}

// catchUp fetches data that is newer than the local disk from the replicas of this node's slots. A
// killed process may have replicated changes that it had not written yet.
func (n *Node) catchUp(view *raftfsm.View) {
	if n.cfg.Counts == nil {
		return
	}
	followed := map[string][]raftfsm.SlotVersion{}
	for slot := range uint16(slots) {
		s := view.Slot(slot)
		if m, ok := view.Member(s.Replica); ok && m.Epoch != 0 && s.Owner == n.raft.ID() {
			followed[s.Replica] = append(followed[s.Replica], raftfsm.SlotVersion{Slot: slot, Version: s.Version})
		}
	}
	var asked sync.WaitGroup
	for id, all := range followed {
		asked.Go(func() {
			begun := n.cfg.Now()
			taken, err := n.fetchNewer(id, n.cfg.Counts.Known(all))
			log := n.cfg.Log.With("node", n.nameOf(id), "slots", taken, "took", n.cfg.Now().Sub(begun).String())
			if err != nil {
				log.Warn("cannot fetch newer buckets from a replica; using the buckets on disk", "err", err)
			} else if taken > 0 {
				log.Info("restored newer buckets from a replica")
			}
		})
	}
	asked.Wait()
}

// fetchNewer applies the newer data of one replica and returns the number of updated slots.
func (n *Node) fetchNewer(id string, known []byte) (taken int, err error) {
	p, err := n.peer(id)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.scaled(catchUpTime))
	defer cancel()
	for len(known) > 0 {
		answer, err := p.stream.Call(ctx, callNewer, known)
		if err != nil {
			return taken, err
		}
		r := wire.NewReader(answer)
		rest, part := r.Bytes(), r.Rest()
		if r.Err() != nil || len(rest) >= len(known) {
			return taken, fmt.Errorf("cannot decode the reply of %s", n.nameOf(id))
		}
		known = rest
		if len(part) > 0 {
			slots, err := n.cfg.Counts.Take(part)
			taken += slots
			if err != nil {
				return taken, err
			}
		}
	}
	return taken, nil
}

// Loss describes how much of a slot's data is missing when this node starts to serve it.
type Loss uint8

// The degrees of data loss.
const (
	LostNothing Loss = iota
	LostLast         // the last changes of a dead owner are missing
	LostAll
)

// Losses counts the data lost through node failures since this node started.
type Losses struct {
	TakenOver uint64 // slots that this node took over as their replica
	Forgotten uint64 // slots that this node took over without their buckets
	Units     uint64 // estimated charged units lost in takeovers, which may be allowed again
}

// lossTracker estimates the data lost in takeovers. A dead node's unsent changes are unknown, so
// the estimate uses its recent replication lag and rate of changes.
type lossTracker struct {
	takenOver, forgotten, units atomic.Uint64

	mu      sync.Mutex
	streams map[string]*streamStats // by the owner's node ID
}

// streamStats describes the replicated changes received from one owner. It covers the last two
// one-second intervals in which changes arrived.
type streamStats struct {
	second    int64
	now, last secondStats
}

type secondStats struct {
	lag time.Duration // longest delay between a change and its arrival
	News
}

// record counts a batch of replicated changes. lag is the age of the oldest change in the batch.
func (l *lossTracker) record(from string, at time.Time, lag time.Duration, news News) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = map[string]*streamStats{}
	}
	a := l.streams[from]
	if a == nil {
		a = &streamStats{}
		l.streams[from] = a
	}
	if second := at.Unix(); second != a.second {
		a.second, a.last, a.now = second, a.now, secondStats{}
	}
	a.now.lag = max(a.now.lag, lag)
	a.now.Buckets += news.Buckets
	a.now.Units += news.Units
}

// takeEstimate returns the estimated time span and amount of a dead node's unsent changes. It
// deletes the node's statistics, so that the loss is counted only once.
func (l *lossTracker) takeEstimate(id string) (lag time.Duration, news News) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.streams[id]
	if a == nil {
		return 0, News{}
	}
	delete(l.streams, id)
	lag = max(a.now.lag, a.last.lag)
	within := func(perSecond int64) int64 { return int64(math.Ceil(float64(perSecond) * lag.Seconds())) }
	return lag, News{within(max(a.now.Buckets, a.last.Buckets)), within(max(a.now.Units, a.last.Units))}
}

// Losses returns the data lost through node failures.
func (n *Node) Losses() Losses {
	return Losses{n.losses.takenOver.Load(), n.losses.forgotten.Load(), n.losses.units.Load()}
}

// report counts and logs the data lost in a takeover. slots holds the number of slots for
// each Loss, and dead the IDs of their previous owners.
func (l *lossTracker) report(log *slog.Logger, slots [LostAll + 1]int, dead map[string]bool) {
	takenOver, forgotten := slots[LostLast], slots[LostAll]
	if takenOver+forgotten == 0 {
		return
	}
	var lag time.Duration
	var lost News
	for id := range dead {
		late, news := l.takeEstimate(id)
		lag = max(lag, late)
		lost.Buckets += news.Buckets
		lost.Units += news.Units
	}
	l.takenOver.Add(uint64(takenOver))
	l.forgotten.Add(uint64(forgotten))
	l.units.Add(uint64(lost.Units))
	log.Warn("took over slots of a dead node; its last changes are lost",
		"slots", takenOver, "without-counts", forgotten, "lost-time", lag.String(), "lost-buckets", lost.Buckets, "lost-units", lost.Units)
}
