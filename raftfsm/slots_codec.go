package raftfsm

import (
	"fmt"
	"slices"
)

// Raft snapshots store the slot table with run-length encoding. Replicas have a separate section.
// It is omitted when empty, so that versions without replicas can read the Raft snapshot.

// appendRuns run-length encodes all slots. A run is a range of slots for which write produces the
// same bytes, and is stored as its last slot followed by those bytes.
func appendRuns(b []byte, write func(b []byte, slot uint16) []byte) []byte {
	var runs, next []byte
	n := uint64(0)
	for first := 0; first < Slots; {
		encoded := write(nil, uint16(first))
		last := first
		for ; last+1 < Slots; last++ {
			next = write(next[:0], uint16(last+1))
			if string(next) != string(encoded) {
				break
			}
		}
		runs = append(appendNumber(runs, uint64(last)), encoded...)
		n++
		first = last + 1
	}
	return append(appendNumber(b, n), runs...)
}

// readRuns decodes the output of appendRuns. It calls read once per run, and the returned function
// once for each slot of the run.
func readRuns(d *decoder, read func() (each func(slot uint16))) {
	first := 0
	for range d.Count() {
		last, each := readSlot(d), read()
		if d.Err() == nil && int(last) < first {
			d.Fail(fmt.Errorf("invalid slot range %d to %d", first, last))
		}
		if d.Err() != nil {
			return
		}
		for slot := first; slot <= int(last); slot++ {
			each(uint16(slot))
		}
		first = int(last) + 1
	}
	if d.Err() == nil && first != Slots {
		d.Fail(fmt.Errorf("the slot table covers only %d slots", first))
	}
}

// readOptionalID reads a node id that may be empty.
func readOptionalID(d *decoder) string {
	id := d.text()
	if d.Err() == nil && id != "" && !isID(id) {
		d.Fail(fmt.Errorf("%q is not a valid id", id))
	}
	return id
}

func (s *state) saveOwners(write func([]byte)) {
	t := s.slots
	write(appendRuns(nil, func(b []byte, slot uint16) []byte {
		b = appendText(b, t.nodeID(t.owners[slot]))
		return appendNumber(appendNumber(b, t.versions[slot]), t.oldestData[slot])
	}))
}

func (s *state) restoreOwners(d *decoder) {
	s.slots = &slotTable{}
	readRuns(d, func() func(uint16) {
		run := Slot{Owner: readOptionalID(d), Version: d.Uvarint(), Counts: d.Uvarint()}
		return func(slot uint16) { s.slots.set(slot, run) }
	})
}

// saveReplicas writes nothing unless a slot has a replica or was taken over by one.
func (s *state) saveReplicas(write func([]byte)) {
	if t := s.slots; slices.Max(t.replicas[:]) != noNode || slices.Max(t.takenOverAt[:]) != 0 {
		write(appendRuns(nil, func(b []byte, slot uint16) []byte {
			return appendNumber(appendText(b, t.nodeID(t.replicas[slot])), t.takenOverAt[slot])
		}))
	}
}

func (s *state) restoreReplicas(d *decoder) {
	t := s.slots
	readRuns(d, func() func(uint16) {
		replica, crashed := readOptionalID(d), d.Uvarint()
		return func(slot uint16) { t.replicas[slot], t.takenOverAt[slot] = t.add(replica), crashed }
	})
}
