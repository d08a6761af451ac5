package ledger

import (
	"encoding/binary"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

// numbersOf returns the times and the units of a line, in the order of their encoding.
func numbersOf(l *Line) [7]*int64 {
	return [...]*int64{&l.Since, &l.Of, &l.Charged, &l.Returned, &l.Dip, &l.Former.Covered, &l.Former.Overage}
}

// Append encodes l for files and for other nodes.
func (l *Ledger) Append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(l.Folded))
	return wire.AppendList(b, l.Lines, func(b []byte, line Line) []byte {
		b = binary.AppendUvarint(append(b, byte(line.Kind)), line.Owner)
		b = wire.AppendBytes(binary.AppendUvarint(b, line.Version), line.Policy)
		for _, n := range numbersOf(&line) {
			b = binary.AppendUvarint(b, uint64(*n))
		}
		return b
	})
}

// Decode decodes and validates the result of Append.
func Decode(r *wire.Reader) *Ledger {
	l := &Ledger{Folded: r.AtMost(math.MaxInt64)}
	l.Lines = wire.ReadList(r, readLine)
	for i := range l.Lines {
		r.Require(l.Lines[i].Since >= l.Folded)
		r.Require(i == 0 || l.Lines[i-1].compare(&l.Lines[i].Key) < 0)
	}
	return l
}

func readLine(r *wire.Reader) (line Line) {
	line.Kind = Kind(r.AtMost(int64(Units)))
	line.Owner = r.Uvarint()
	line.Version = r.Uvarint()
	line.Policy = string(r.Bytes())
	for _, n := range numbersOf(&line) {
		*n = r.AtMost(math.MaxInt64 / 2) // so that no sum of two overflows
	}
	r.Require(len(line.Policy) <= policy.MaxName)
	return line
}
