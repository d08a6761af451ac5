package recordfile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

// rowList holds rows in little more than the bytes of their values, and without a pointer for each.
type rowList struct {
	chunks  [][]byte
	places  []place
	keys    int // in all rows
	scratch []byte
}

type place struct{ chunk, offset uint32 }

const (
	hashSize  = len(policy.KeyHash{})
	chunkSize = 64 << 10 // bytes
)

func (l *rowList) len() int { return len(l.places) }

// add appends a row: its name, line, keys, tier, anchor and attributes.
func (l *rowList) add(row *Change) {
	b := binary.AppendUvarint(wire.AppendBytes(l.scratch[:0], row.Name), uint64(row.Line))
	b = wire.AppendList(b, row.AddKeys, func(b []byte, key policy.KeyHash) []byte { return append(b, key[:]...) })
	for _, text := range []*string{row.Tier, row.Anchor} {
		if b = wire.AppendBool(b, text != nil); text != nil {
			b = wire.AppendBytes(b, *text)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(row.Attrs)))
	for name, value := range row.Attrs {
		b = wire.AppendBytes(wire.AppendBytes(b, name), value)
	}
	l.scratch = b

	last := len(l.chunks) - 1
	if last < 0 || len(l.chunks[last])+len(b) > chunkSize {
		l.chunks = append(l.chunks, make([]byte, 0, chunkSize))
		last++
	}
	l.places = append(l.places, place{uint32(last), uint32(len(l.chunks[last]))})
	l.chunks[last] = append(l.chunks[last], b...)
	l.keys += len(row.AddKeys)
}

func (l *rowList) reader(p place) wire.Reader { return wire.NewReader(l.chunks[p.chunk][p.offset:]) }

// rowHead is the part of a row that is read without an allocation.
type rowHead struct {
	name []byte
	line int
	keys []byte
}

func readHead(r *wire.Reader) rowHead {
	return rowHead{name: r.Bytes(), line: int(r.Uvarint()), keys: r.Take(r.Count() * hashSize)}
}

func (l *rowList) head(i int) rowHead {
	r := l.reader(l.places[i])
	return readHead(&r)
}

func (l *rowList) name(i int) []byte {
	r := l.reader(l.places[i])
	return r.Bytes()
}

func (l *rowList) at(i int) *Change {
	r := l.reader(l.places[i])
	head := readHead(&r)
	row := &Change{RecordChange: policy.RecordChange{Name: string(head.name)}, Line: head.line}
	for key := range slices.Chunk(head.keys, hashSize) {
		row.AddKeys = append(row.AddKeys, policy.KeyHash(key))
	}
	for _, text := range []**string{&row.Tier, &row.Anchor} {
		if r.Byte() != 0 {
			*text = new(string(r.Bytes()))
		}
	}
	for range r.Count() {
		row.setAttr(string(r.Bytes()), string(r.Bytes()))
	}
	return row
}

// drain passes each row of an unsorted list to use, and frees the list as it goes.
func (l *rowList) drain(use func(*Change)) {
	for i, p := range l.places {
		if p.chunk > 0 {
			l.chunks[p.chunk-1] = nil
		}
		use(l.at(i))
	}
	*l = rowList{}
}

// sort orders the rows by name, and then by line. The methods below need that.
func (l *rowList) sort() {
	slices.SortFunc(l.places, func(p, q place) int {
		a, b := l.reader(p), l.reader(q)
		if order := bytes.Compare(a.Bytes(), b.Bytes()); order != 0 {
			return order
		}
		return cmp.Compare(a.Uvarint(), b.Uvarint())
	})
}

// find returns the first row of a client.
func (l *rowList) find(name string) (first int, found bool) {
	wanted := []byte(name)
	return sort.Find(l.len(), func(i int) int { return bytes.Compare(wanted, l.name(i)) })
}

// continues reports whether there is a row i, with the same client as the row before.
func (l *rowList) continues(i int) bool {
	return 0 < i && i < l.len() && bytes.Equal(l.name(i-1), l.name(i))
}

// firsts iterates over the first row of each client.
func (l *rowList) firsts() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range l.len() {
			if !l.continues(i) && !yield(i) {
				return
			}
		}
	}
}
