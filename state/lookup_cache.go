package state

import "slices"

// lookupCache is a small hash table in front of a slot's tree. It finds most entries with one CPU
// cache miss that can be preloaded, where a search of the tree takes four in sequence.
//
// The cache may lack any entry, so the caller searches the tree after a miss. But it never holds the
// number of a deleted entry.
type lookupCache []lookupCell

// lookupCell holds an entry's number, followed by a tag of 8 bits from its hash. 0 is a free cell.
type lookupCell uint32

const (
	lookupWays = 8 // an entry is in one of this many adjacent cells
	tagBits    = 8

	// maxCachedNumber is the highest entry number that fits in a cell. A slot reaches it with about
	// five million short keys.
	maxCachedNumber = 1<<(32-tagBits) - 1
)

// tagOf returns the tag for hash h, which is never 0. Like cells, it reads only the bits of h that
// the tree stores.
func tagOf(h uint64) uint8 { return uint8(h>>(posShift-1)) | 1 }

func (it item) cell() lookupCell {
	return lookupCell(it.number()<<tagBits) | lookupCell(tagOf(uint64(it)))
}
func (c lookupCell) tag() uint8     { return uint8(c) }
func (c lookupCell) number() uint64 { return uint64(c >> tagBits) }

// cells returns the cells that may hold an entry with hash h.
func (c lookupCache) cells(h uint64) []lookupCell {
	if len(c) == 0 {
		return nil
	}
	first := c.firstCell(h)
	return c[first : first+lookupWays]
}

func (c lookupCache) firstCell(h uint64) int {
	return int(h >> posShift * uint64(len(c)-lookupWays+1) >> posBits)
}

// put caches an item that is not cached yet. If its cells are all used, it replaces one of them.
func (c lookupCache) put(it item) {
	cells := c.cells(uint64(it))
	if len(cells) == 0 || it.number() > maxCachedNumber {
		return
	}
	way := slices.Index(cells, 0)
	if way < 0 {
		way = int(it.number() % (lookupWays - 1)) // numbers often share a factor with lookupWays
	}
	cells[way] = it.cell()
}

// drop removes an item, if it is cached.
func (c lookupCache) drop(it item) {
	cells := c.cells(uint64(it))
	if way := slices.Index(cells, it.cell()); way >= 0 {
		cells[way] = 0
	}
}

// fitCache replaces the slot's lookup cache if it is too small or too large for the number of keys.
func (sl *slot) fitCache() {
	const (
		minCells  = 16
		maxRefill = 4096 // more keys would keep the slot locked too long, so their lookups refill the cache
	)
	keys, cells := int(sl.keys), len(sl.cache)
	if keys*4 <= cells*3 && (keys*8 > cells || keys > 0 && cells == minCells) {
		return
	}
	if sl.cache = nil; keys == 0 {
		return
	}
	sl.cache = make(lookupCache, (keys*2+minCells-1)/minCells*minCells)
	if keys <= maxRefill {
		for it := range sl.tree.Scan {
			sl.cache.put(it)
		}
	}
}
