package history

import (
	"encoding/binary"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
)

// The encodings in this file are part of the Raft log and its snapshots; see raftfsm/DESIGN.md.

func readText(r *wire.Reader) string { return string(r.Bytes()) }

// AppendOrigin encodes an origin.
func AppendOrigin(b []byte, o Origin) []byte {
	b = binary.AppendVarint(b, o.Time)
	for _, text := range []string{o.User, string(o.Entrance), o.Action, o.Batch} {
		b = wire.AppendBytes(b, text)
	}
	return b
}

// ReadOrigin decodes the output of AppendOrigin.
func ReadOrigin(r *wire.Reader) Origin {
	return Origin{
		Time: r.Varint(), User: readText(r), Entrance: Entrance(readText(r)), Action: readText(r), Batch: readText(r),
	}
}

// AppendEdits encodes edits.
func AppendEdits(b []byte, edits []Edit) []byte {
	b = append(make([]byte, 0, len(b)+sizeOf(edits)), b...) // unlike slices.Grow, make can be preempted
	var slice yield.Slice
	return wire.AppendList(b, edits, func(b []byte, e Edit) []byte {
		slice.Check()
		b = wire.AppendBytes(append(b, byte(e.Kind)), e.Name)
		return wire.AppendBytes(wire.AppendBytes(b, e.In), e.values)
	})
}

// ReadEdits decodes the output of AppendEdits.
func ReadEdits(r *wire.Reader) []Edit {
	var slice yield.Slice
	return wire.ReadList(r, func(r *wire.Reader) Edit {
		slice.Check()
		key := Key{Kind: Kind(r.AtMost(int64(kindCount - 1))), Name: readText(r), In: readText(r)}
		return Edit{key, append([]byte(nil), r.Bytes()...)}
	})
}

func appendPart(b []byte, p *part) []byte {
	b = AppendOrigin(append(binary.AppendUvarint(b, p.id), byte(p.class)), p.origin)
	for _, n := range p.omitted {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return AppendEdits(b, p.edits)
}

func readPart(r *wire.Reader) *part {
	p := &part{id: r.Uvarint(), class: class(r.AtMost(int64(classCount - 1))), origin: ReadOrigin(r)}
	for kind := range p.omitted {
		p.omitted[kind] = int(r.AtMost(math.MaxInt))
	}
	p.edits = ReadEdits(r)
	p.bytes = sizeOf(p.edits)
	return p
}

// AppendResets encodes resets.
func AppendResets(b []byte, resets Resets) []byte {
	return wire.AppendList(b, resets.parts, appendPart)
}

// ReadResets decodes the output of AppendResets.
func ReadResets(r *wire.Reader) Resets { return Resets{parts: wire.ReadList(r, readPart)} }

// Save calls write for each part of a change.
func (l *Log) Save(write func([]byte)) {
	for _, parts := range l.parts {
		for _, p := range parts {
			write(appendPart(nil, p))
		}
	}
}

// Restore adds one output of Save to a log of which there is no copy yet.
func (l *Log) Restore(r *wire.Reader) {
	p := readPart(r)
	i, _ := search(l.parts[p.class], p.id)
	r.Require(p.id > 0 && i == len(l.parts[p.class]))
	l.parts[p.class] = append(l.parts[p.class], p)
	l.bytes[p.class] += p.size()
	l.last = max(l.last, p.id)
	l.noteRevoked(p.id, p.origin, p.edits)
}
