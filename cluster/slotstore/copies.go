package slotstore

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// Copies returns this node's copies of slots that were taken over, and merges those of other nodes. It
// implements cluster.Config.Copies.
type Copies struct {
	*Store

	flush func() error // writes all changed buckets to disk

	filled [state.Slots]atomic.Uint64 // the version of the slot's only gap if the local copy is complete, or else 0
}

// NewCopies returns a Copies for the slots that p writes to disk.
func NewCopies(p *Persister) *Copies { return &Copies{Store: p.slots, flush: p.flush} }

// awaitedCopy is a slot whose local buckets the Raft log awaits.
type awaitedCopy struct {
	gaps  raftfsm.Gaps
	stamp raftfsm.Stamp // as it was at the last takeover
}

// SetGaps tells the store a slot's gaps at a slot version, and whether this node's copy is awaited.
func (c *Copies) SetGaps(slot uint16, version uint64, gaps raftfsm.Gaps, awaited bool) {
	c.Load(slot)
	c.mu.Lock()
	defer c.mu.Unlock()
	stamp, versions := c.copyStamp(slot), gaps.Versions()
	if stamp.Version <= version { // newer buckets may have bases for a gap that the caller does not know yet
		c.buckets.Gaps.Set(slot, versions, c.now())
	}
	if !awaited {
		c.filled[slot].Store(0)
		delete(c.awaited, slot)
		return
	}
	if old, known := c.awaited[slot]; known && stamp.Version >= versions[len(versions)-1] {
		stamp = old.stamp // this node has been the owner since
	}
	c.awaited[slot] = awaitedCopy{gaps, stamp}
	var filled uint64
	finished := stamp.Version > 0 && stamp.Sequence&raftfsm.Unfinished == 0
	if len(versions) == 1 && finished && gaps.Need(stamp, raftfsm.Stamp{}) {
		filled = versions[0]
	}
	c.filled[slot].Store(filled)
}

var errNotPrepared = errors.New("the buckets are not ready yet")

// Keep writes slots that this node has taken over to disk, and returns the stamps with which it began.
func (c *Copies) Keep(all []raftfsm.SlotVersion) (stamps []raftfsm.Stamp, err error) {
	for _, sv := range all {
		if c.versions[sv.Slot].Load() != sv.Version {
			return nil, errNotPrepared
		}
		own, known := c.awaitedCopy(sv.Slot)
		if !known {
			return nil, errNotPrepared
		}
		stamps = append(stamps, own.stamp)
	}
	return stamps, c.flush()
}

func (c *Copies) awaitedCopy(slot uint16) (own awaitedCopy, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own, known = c.awaited[slot]
	return own, known
}

// Fills reports whether this node has taken a slot over with a complete copy, and so fills its only gap. The
// Raft log learns that a moment later, through Keep. Fills takes no lock, because a transaction may hold the slot's.
func (c *Copies) Fills(slot uint16) bool {
	takeover := c.filled[slot].Load()
	return takeover != 0 && takeover == c.versions[slot].Load()
}

// Send passes the local buckets of the slots to send, in chunks, and returns their stamps.
func (c *Copies) Send(all []raftfsm.SlotVersion, send func(chunk []byte) error) (stamps []raftfsm.Stamp, err error) {
	w := chunkWriter{now: c.now, size: chunkBytes, send: send, buf: new(bytes.Buffer)}
	for _, sv := range all {
		c.Load(sv.Slot)
		stamp := c.copyStamp(sv.Slot)
		c.buckets.Records(sv.Slot, c.now(), func(_ int64, records []state.Record) {
			if c.versions[sv.Slot].Load() != stamp.Version { // the wait has ended, or this node owns the slot by now
				w.err = errNotPrepared
			}
			if len(records) > 0 {
				w.slot(&snapshot.Slot{Slot: sv.Slot, Version: stamp.Version, Sequence: stamp.Sequence, Records: records})
			}
		})
		if w.err != nil {
			return nil, w.err
		}
		stamps = append(stamps, stamp)
	}
	w.end()
	return stamps, w.err
}

// copyStamp is stamp, but a replica that has evicted buckets counts as incomplete. So it hides no older copy.
func (c *Copies) copyStamp(slot uint16) raftfsm.Stamp {
	stamp := c.stamp(slot)
	if c.buckets.Evictor.Evicted(slot) {
		stamp.Sequence |= raftfsm.Unfinished
	}
	return stamp
}

// Merge adds what the local buckets lack of another node's chunk. If it returns nil, they are on disk.
func (c *Copies) Merge(chunk []byte, admit func(slot uint16) (raftfsm.Gaps, error)) error {
	var failed error
	err := c.readChunk(chunk, c.now(), func(section *snapshot.Slot) {
		if failed == nil {
			failed = c.mergeSection(section, admit)
		}
	})
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	if err := c.flush(); err != nil {
		return fmt.Errorf("it cannot write the buckets to disk: %w", err)
	}
	return nil
}

func (c *Copies) mergeSection(section *snapshot.Slot, admit func(slot uint16) (raftfsm.Gaps, error)) error {
	own, _ := c.awaitedCopy(section.Slot) // read first: once it is gone, the gaps have its stamp
	gaps, err := admit(section.Slot)
	if err != nil || !gaps.Need(stampOf(section), own.stamp) {
		return err
	}
	now := c.now()
	for i := range section.Records {
		if c.buckets.Accounts.Merge(section.Slot, section.Version, &section.Records[i], now) != nil {
			return errMemoryFull
		}
	}
	return nil
}
