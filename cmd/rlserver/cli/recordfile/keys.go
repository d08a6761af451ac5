package recordfile

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"slices"
)

// keyIndex finds the first row that has an API key. It takes 8 bytes for a key, where a map takes over 40.
type keyIndex struct {
	rows  *rowList
	seed  maphash.Seed
	slots []uint32 // 1 + a row's index, or 0; a collision takes the next one
}

// indexKeys also reports the keys that the rows give to several clients.
func indexKeys(rows *rowList, conflicts *Problems) keyIndex {
	x := keyIndex{rows: rows, seed: maphash.MakeSeed(), slots: make([]uint32, 2*rows.keys+1)}
	for i := range rows.len() {
		row := rows.head(i)
		for key := range slices.Chunk(row.keys, hashSize) {
			if other, slot := x.find(key); other.name == nil {
				x.slots[slot] = uint32(i + 1)
			} else if !bytes.Equal(other.name, row.name) {
				err := fmt.Errorf("another client has the same API key in line %d", min(row.line, other.line))
				conflicts.Add(max(row.line, other.line), err)
			}
		}
	}
	return x
}

// find returns the row with a key, or else a row without a name and the free slot for the key.
func (x keyIndex) find(key []byte) (_ rowHead, slot int) {
	slot = int(maphash.Bytes(x.seed, key) % uint64(len(x.slots)))
	for ; x.slots[slot] != 0; slot = (slot + 1) % len(x.slots) {
		row := x.rows.head(int(x.slots[slot] - 1))
		for other := range slices.Chunk(row.keys, hashSize) {
			if bytes.Equal(other, key) {
				return row, slot
			}
		}
	}
	return rowHead{}, slot
}
