package limit

import (
	"hash/maphash"
	"math/bits"
	"slices"
)

// IDEntry is a value that a bucket stores for a request ID.
type IDEntry[T any] struct {
	ID    uint64 // Request.ID; 0 if the entry belongs to no request
	At    int64  // time of the request's last call, in Unix nanoseconds
	Value T
}

// idTable is a list of entries, oldest first, that can be searched by ID. An ID may have several
// entries. Callers delete an entry by setting its ID to 0, and free its space later.
type idTable[T any] struct {
	entries []IDEntry[T]
	index   *idIndex // built by the first search that needs it
}

// idIndex finds the entries of an idTable by request ID. It is a hash table with linear probing,
// because a Go map would need several times the memory.
type idIndex struct {
	cells []int32 // positions in the entries plus 1, or 0 if free
	// seed is random, so that clients cannot choose IDs that crowd into neighboring cells. It affects
	// no result.
	seed maphash.Seed
}

const (
	maxUnindexed = 8      // tables with at most this many entries are searched linearly
	idEntryBytes = 32 + 6 // one entry and its part of the index
)

// find appends the positions of id's entries to buf, in ascending order.
func (t *idTable[T]) find(id uint64, buf []int) []int {
	if len(t.entries) <= maxUnindexed {
		for i := range t.entries {
			if t.entries[i].ID == id {
				buf = append(buf, i)
			}
		}
		return buf
	}
	if t.index == nil {
		t.index = &idIndex{make([]int32, grownTable(cap(t.entries))), maphash.MakeSeed()}
		for i := range t.entries {
			t.addToIndex(i)
		}
	}
	index := t.index.cells
	for at := t.index.firstCell(id); index[at] != 0; at = (at + 1) % len(index) {
		if i := int(index[at] - 1); t.entries[i].ID == id {
			buf = append(buf, i)
		}
	}
	slices.Sort(buf)
	return buf
}

// addToIndex indexes entry i. It reuses the cell of a deleted entry, so that an ID that is added
// repeatedly does not slow down searches.
func (t *idTable[T]) addToIndex(i int) {
	if t.index == nil || t.entries[i].ID == 0 {
		return
	}
	index := t.index.cells
	at := t.index.firstCell(t.entries[i].ID)
	for index[at] != 0 && t.entries[index[at]-1].ID != 0 {
		at = (at + 1) % len(index)
	}
	index[at] = int32(i + 1)
}

// firstCell returns the cell at which the search for id starts.
func (x *idIndex) firstCell(id uint64) int {
	at, _ := bits.Mul64(maphash.Comparable(x.seed, id), uint64(len(x.cells)))
	return int(at)
}

// oldestOfLast returns the earliest of now and the times of the last n entries that are not deleted. It returns 0
// if there are fewer.
func (t *idTable[T]) oldestOfLast(n int, now int64) int64 {
	oldest := now
	for _, e := range slices.Backward(t.entries) {
		if e.ID == 0 {
			continue
		}
		oldest = min(oldest, e.At)
		if n--; n == 0 {
			return oldest
		}
	}
	return 0
}

func (t *idTable[T]) full() bool { return len(t.entries) == cap(t.entries) }

// add appends an entry. The table must not be full.
func (t *idTable[T]) add(e IDEntry[T]) {
	t.entries = append(t.entries, e)
	t.addToIndex(len(t.entries) - 1)
}

// truncate keeps the first n entries, and frees memory if most of it is unused. With grow, it
// ensures that at least a quarter of the table is free, so that adding takes amortized O(1).
func (t *idTable[T]) truncate(n int, grow bool) {
	t.entries, t.index = t.entries[:n], nil
	if size := cap(t.entries); grow && 4*n >= 3*size || size > maxUnindexed && size > 3*n {
		t.entries = append(make([]IDEntry[T], 0, grownTable(n)), t.entries...)
	}
}

// grownTable returns the new capacity of a table with n entries.
func grownTable(n int) int { return n + n/2 + 3 }

// bytes returns the memory allocated for the table. It returns 0 while the entries are stored in
// inline, an array inside Reservations that the caller already counts.
func (t *idTable[T]) bytes(inline []IDEntry[T]) int64 {
	if cap(t.entries) == len(inline) && &t.entries[:1][0] == &inline[0] {
		return 0
	}
	return int64(cap(t.entries)) * idEntryBytes
}

// maxGrowth returns the most bytes by which one more entry can increase the table's memory.
func (t *idTable[T]) maxGrowth(inline []IDEntry[T]) int64 {
	if !t.full() {
		return 0
	}
	return int64(grownTable(len(t.entries)))*idEntryBytes - t.bytes(inline)
}
