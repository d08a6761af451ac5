package state

import (
	"math/bits"
	"slices"
	"unsafe"
)

// slab stores the entries of one slot, each followed by its key, in chunks of memory without
// pointers. So the garbage collector sees one object per chunk, and never reads an entry.
//
// New entries fill the holes that deleted ones have left. A chunk is released with its last entry, and
// Store.compact empties chunks whose holes stay unused. So a pointer to an entry or its key is valid
// only until the entry is deleted or moved.
type slab struct {
	chunks []chunk

	open       uint32 // the chunk that a new entry tries first; may be beyond the list
	free       uint32 // number of released chunks
	firstFree  uint32 // no chunk below this index is released
	cursor     uint32 // the last result of nextChunk
	hadExtras  bool   // an entry has needed an extra
	live, dead int64  // bytes of the entries that are stored, and of the holes that deleted ones have left
}

// chunk describes one block of a slab's memory.
type chunk struct {
	memory    unsafe.Pointer         // nil if the chunk is released
	extras    *extras                // nil until one of the chunk's entries needs an extra
	dirty     [collectorCount]uint64 // per collector, a bit at the place of each dirty entry
	vacant    uint64                 // a bit for each place that a new entry may cover
	top, live uint32                 // bytes that were ever used, and those of the entries that are stored
}

// extras holds the pointers that a chunk's entries cannot hold themselves, indexed by offset/entryBytes.
type extras [chunkBytes / entryBytes]*extra

const (
	// An entry begins at one of 64 places in its chunk. Its number is the chunk's index, followed by
	// the place.
	placeBits  = 6
	placeBytes = 16
	chunkBytes = placeBytes << placeBits

	// The first chunks for short keys are small, so that a slot with few keys stays small. If the size
	// depended on the number of keys, compact would replace small chunks, and fragment the Go heap.
	smallChunks     = 4
	smallChunkBytes = 384

	maxSharedBytes = 256 // a larger entry gets a chunk of its own
	maxSearched    = 16  // chunks in which a new entry looks for a hole
)

// entrySize returns the bytes that an entry with a key of n bytes takes in a chunk.
func entrySize(n int) uint32 { return uint32(entryBytes+n+placeBytes-1) &^ (placeBytes - 1) }

// at returns the entry with the given number.
func (s *slab) at(number uint64) *entry {
	return s.chunks[number>>placeBits].at(uint32(number % (1 << placeBits) * placeBytes))
}

func (c *chunk) at(offset uint32) *entry { return (*entry)(unsafe.Add(c.memory, offset)) }

// placeOf returns the chunk of the stored entry e, and e's place in it.
func (s *slab) placeOf(e *entry) (c *chunk, place uint64) {
	c = &s.chunks[e.chunk]
	return c, uint64(uintptr(unsafe.Pointer(e))-uintptr(c.memory)) / placeBytes
}

// numberOf returns the number of the stored entry e.
func (s *slab) numberOf(e *entry) uint64 {
	_, place := s.placeOf(e)
	return uint64(e.chunk)<<placeBits | place
}

// key returns e's key, which follows the struct. The caller must not change it.
func (e *entry) key() []byte {
	if e.keyLen == 0 {
		return nil // the address after e may be outside its chunk
	}
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(e), entryBytes)), e.keyLen)
}

// places returns a bit for each place that size bytes at offset cover.
func places(offset, size uint32) uint64 { return (1<<(size/placeBytes) - 1) << (offset / placeBytes) }

// fit returns the first offset at which size bytes are vacant. size must not exceed maxSharedBytes.
func (c *chunk) fit(size uint32) (offset uint32, ok bool) {
	starts := c.vacant
	for range size/placeBytes - 1 {
		starts &= starts >> 1
	}
	return uint32(bits.TrailingZeros64(starts)) * placeBytes, starts != 0
}

// allocate returns a new entry with a copy of key.
func (s *slab) allocate(key []byte) *entry {
	size := entrySize(len(key))
	i, offset := s.findRoom(size)
	c := &s.chunks[i]
	top := max(c.top, offset+size)
	s.dead -= int64(size - (top - c.top))
	s.live += int64(size)
	c.top = top
	c.live += size
	c.vacant &^= places(offset, size)
	e := c.at(offset)
	*e = entry{chunk: i, keyLen: uint32(len(key))}
	copy(e.key(), key)
	return e
}

// findRoom returns a chunk and an offset for an entry of size bytes. It adds a chunk if it finds no hole.
func (s *slab) findRoom(size uint32) (i, offset uint32) {
	if size > maxSharedBytes {
		i = s.addChunk()
		s.chunks[i].memory = newMemory(size)
		return i, 0
	}
	if int(s.open) < len(s.chunks) {
		if offset, ok := s.chunks[s.open].fit(size); ok {
			return s.open, offset
		}
	}
	for left := min(len(s.chunks), maxSearched); left > 0; left-- {
		s.open = s.nextChunk()
		if offset, ok := s.chunks[s.open].fit(size); ok {
			return s.open, offset
		}
	}
	s.open = s.addChunk()
	room := uint32(chunkBytes)
	if s.open < smallChunks && size <= smallChunkBytes/4 {
		room = smallChunkBytes
	}
	s.chunks[s.open] = chunk{memory: newMemory(room), vacant: places(0, room)}
	return s.open, 0
}

// nextChunk returns the indexes of the chunks, round robin.
func (s *slab) nextChunk() uint32 {
	if s.cursor++; int(s.cursor) >= len(s.chunks) {
		s.cursor = 0
	}
	return s.cursor
}

func newMemory(size uint32) unsafe.Pointer {
	return unsafe.Pointer(unsafe.SliceData(make([]uint64, size/8)))
}

// addChunk returns the lowest index that is free. The caller must give that chunk its memory.
func (s *slab) addChunk() uint32 {
	i := uint32(len(s.chunks))
	if s.free > 0 {
		for i = s.firstFree; s.chunks[i].memory != nil; {
			i++
		}
		s.free--
	} else {
		if len(s.chunks) == cap(s.chunks) { // append would double the lists of all slots at about the same time
			s.chunks = append(make([]chunk, 0, i+i/4+2), s.chunks...)
		}
		s.chunks = append(s.chunks, chunk{})
	}
	s.firstFree = i + 1
	return i
}

// release turns e into a hole, and releases its chunk if no other entry is left in it.
func (s *slab) release(e *entry) {
	s.setExtra(e, nil)
	s.clean(e, anyCollector)
	c, place := s.placeOf(e)
	size := entrySize(int(e.keyLen))
	s.live -= int64(size)
	s.dead += int64(size)
	if c.live -= size; c.live > 0 {
		c.vacant |= places(uint32(place)*placeBytes, size)
		s.open = e.chunk
		return
	}
	s.dead -= int64(c.top)
	*c = chunk{}
	s.free++
	s.firstFree = min(s.firstFree, e.chunk)
	for n := len(s.chunks); n > 0 && s.chunks[n-1].memory == nil; n-- {
		s.chunks, s.free = s.chunks[:n-1], s.free-1
	}
	if len(s.chunks) <= cap(s.chunks)/4 {
		s.chunks = slices.Clone(s.chunks)
	}
}

// wasteful reports whether moving entries would free a worthwhile amount of memory.
func (s *slab) wasteful() bool { return s.mostlyReleased() || s.dead > s.live/8+smallChunkBytes }

// mostlyReleased reports whether three quarters of a long list of chunks are released.
func (s *slab) mostlyReleased() bool { return s.free > 8 && int(s.free) > len(s.chunks)/4*3 }

// nextToEmpty examines the next chunk of a wasteful slab. If that chunk should be emptied, its entries
// are appended to buf.
func (s *slab) nextToEmpty(buf []*entry) []*entry {
	c := &s.chunks[len(s.chunks)-1] // without its last chunk, the list can shrink
	if !s.mostlyReleased() {
		if c = &s.chunks[s.nextChunk()]; c.top-c.live <= c.live/8 {
			return buf
		}
	}
	for offset := uint32(0); offset < c.top; {
		if c.vacant&places(offset, placeBytes) != 0 {
			offset += placeBytes
			continue
		}
		e := c.at(offset)
		offset += entrySize(int(e.keyLen))
		buf = append(buf, e)
	}
	return buf
}

// extraOf returns the address of the pointer to e's extra, or nil if e's chunk has no extras.
func (s *slab) extraOf(e *entry) **extra {
	c, place := s.placeOf(e)
	if c.extras == nil {
		return nil
	}
	return &c.extras[place*placeBytes/entryBytes]
}

// extra returns e's rarely needed fields, or nil.
func (s *slab) extra(e *entry) *extra {
	if p := s.extraOf(e); p != nil {
		return *p
	}
	return nil
}

func (s *slab) setExtra(e *entry, x *extra) {
	if c := &s.chunks[e.chunk]; c.extras == nil {
		if x == nil {
			return
		}
		c.extras, s.hadExtras = new(extras), true
	}
	*s.extraOf(e) = x
}

// dirtyFor returns the collectors that have not read e's latest change.
func (s *slab) dirtyFor(e *entry) (collectors Collector) {
	c, place := s.placeOf(e)
	for i := range collectorCount {
		collectors |= Collector(c.dirty[i]>>place&1) << i
	}
	return collectors
}

// clean records that the collectors need not read e.
func (s *slab) clean(e *entry, collectors Collector) {
	c, place := s.placeOf(e)
	for i := range collectorCount {
		c.dirty[i] &^= uint64(collectors>>i&1) << place
	}
}

// dirtyEntries fills buf with the entries that are dirty for w, in the order of their numbers, and
// queues them in f. It starts at the number from, and skips the chunks that are not in the set.
func (s *slab) dirtyEntries(f *preloader, w Collector, set chunkSet, from uint64, buf []*entry) []*entry {
	skipped := from % (1 << placeBits)
	for i := from >> placeBits; i < uint64(len(s.chunks)); i, skipped = i+1, 0 {
		if set&chunkSetOf(uint32(i)) == 0 {
			continue
		}
		c := &s.chunks[i]
		for left := c.dirty[w.index()] >> skipped << skipped; left != 0; left &= left - 1 {
			if len(buf) == cap(buf) {
				return buf
			}
			e := c.at(uint32(bits.TrailingZeros64(left)) * placeBytes)
			preloadEnds(f, e, shortEntry)
			f.startIfFull()
			buf = append(buf, e)
		}
	}
	return buf
}
