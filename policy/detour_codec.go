package policy

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
)

// SaveDetours calls write with the detours of v, if any, in pieces of a few MiB at most. DESIGN.md has the format.
func (v *View) SaveDetours(write func(piece []byte)) {
	const groupNotes, pieceBytes = 1000, 1 << 20
	if v.detours == nil {
		return
	}
	var b []byte
	for id, change := range changesIn(v.detours.changes).Scan {
		for group := range slices.Chunk(change.notes, groupNotes) {
			if len(b) > pieceBytes {
				write(b)
				b = nil
			}
			for _, number := range []uint64{id, uint64(change.at), change.undoneBy} {
				b = binary.AppendUvarint(b, number)
			}
			b = wire.AppendList(b, group, appendNote)
		}
	}
	write(b)
}

// WithDetours returns v with the detours in a piece from SaveDetours added.
func (v *View) WithDetours(piece []byte) (*View, error) {
	t := v.detours.copy()
	for r := wire.NewReader(piece); r.Len() > 0; {
		id := r.Uvarint()
		at := r.AtMost(math.MaxInt64)
		undoneBy := r.Uvarint()
		notes := wire.ReadList(&r, readNote)
		if r.Err() != nil {
			return nil, fmt.Errorf("policy: the detours of change %d are malformed: %w", id, r.Err())
		}
		t.add(id, at, notes)
		t.undo(id, undoneBy, at)
	}
	return v.withTable(t), nil
}

func appendNote(b []byte, n *note) []byte {
	b = wire.AppendBytes(wire.AppendBytes(b, n.client), n.from)
	if n.isAnchor() {
		return binary.AppendVarint(wire.AppendBytes(b, n.anchor), n.anchorSince)
	}
	b = wire.AppendBytes(b, n.to)
	for _, number := range []int64{n.limit, int64(n.spec.Algorithm), n.spec.Limit, n.spec.Window, n.spec.Burst} {
		b = binary.AppendUvarint(b, uint64(number))
	}
	if n.spec.Calendar == nil {
		return append(b, 0)
	}
	return wire.AppendBool(wire.AppendBytes(b, n.spec.Calendar.Text), n.takeAnchors)
}

func readNote(r *wire.Reader) note {
	n := note{client: string(r.Bytes()), from: string(r.Bytes())}
	if n.isAnchor() {
		n.anchor = string(r.Bytes())
		n.anchorSince = r.Varint()
		return n
	}
	number := func() int64 { return r.AtMost(math.MaxInt64) }
	n.to = string(r.Bytes())
	n.limit = number()
	var err error
	n.spec, err = limit.StoredSpec(limit.Algorithm(r.Byte()), number(), number(), number())
	if text := r.Bytes(); len(text) > 0 && err == nil {
		n.spec.Calendar, err = calendar.Parse(string(text))
		n.takeAnchors = r.AtMost(1) == 1
	}
	if err != nil {
		r.Fail(err)
	}
	return n
}
