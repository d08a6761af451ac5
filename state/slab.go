package state

import (
	"math/bits"
	"slices"
	"unsafe"
)

// slab stores the entries of one slot, each followed by its key, in chunks of memory without
// pointers. So the garbage collector sees one object per chunk, and never reads an entry.
//
// New entries are appended to the open chunk, and their memory is never reused. A chunk is released
// with its last entry, and Store.compact empties chunks with many deleted entries. A pointer to an
// entry, and its key, stay readable after the entry was deleted or moved.
type slab struct {
	chunks []chunk

	open, room uint32 // the chunk for new entries, and its unused bytes
	free       uint32 // number of released chunks
	firstFree  uint32 // no chunk below this index is released
	cursor     uint32 // the last chunk that nextToEmpty examined
	hadExtras  bool   // an entry has needed an extra
	live, dead int64  // bytes of the entries that are stored, and of those that were deleted
}

// chunk describes one block of a slab's memory.
type chunk struct {
	memory    unsafe.Pointer         // nil if the chunk is released
	extras    *extras                // nil until one of the chunk's entries needs an extra
	dirty     [collectorCount]uint64 // per collector, a bit at the place of each dirty entry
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

	firstChunkBytes = 192 // chunks double from this size, so that a slot with few keys stays small
	maxSharedBytes  = 256 // a larger entry gets a chunk of its own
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

// allocate returns a new entry with a copy of key.
func (s *slab) allocate(key []byte) *entry {
	size := entrySize(len(key))
	var i uint32
	if size > maxSharedBytes {
		i = s.addChunk(size)
	} else {
		if size > s.room {
			for s.room = firstChunkBytes; s.room < chunkBytes && int64(s.room) < s.live+int64(size); {
				s.room = min(2*s.room, chunkBytes)
			}
			s.open = s.addChunk(s.room)
		}
		i, s.room = s.open, s.room-size
	}
	c := &s.chunks[i]
	e := c.at(c.top)
	c.top += size
	c.live += size
	s.live += int64(size)
	e.chunk, e.keyLen = i, uint32(len(key))
	copy(e.key(), key)
	return e
}

// addChunk allocates a chunk of size bytes, and returns its index: the lowest that is free.
func (s *slab) addChunk(size uint32) uint32 {
	i := uint32(len(s.chunks))
	if s.free > 0 {
		for i = s.firstFree; s.chunks[i].memory != nil; {
			i++
		}
		s.free--
	} else {
		s.chunks = append(s.chunks, chunk{})
	}
	s.firstFree = i + 1
	s.chunks[i].memory = unsafe.Pointer(unsafe.SliceData(make([]uint64, size/8)))
	return i
}

// release marks e as deleted, and releases its chunk if no other entry is left in it.
func (s *slab) release(e *entry) {
	s.setExtra(e, nil)
	s.clean(e, anyCollector)
	e.bits = deletedSpec
	c, size := &s.chunks[e.chunk], entrySize(int(e.keyLen))
	s.live -= int64(size)
	s.dead += int64(size)
	if c.live -= size; c.live > 0 {
		return
	}
	s.closeChunk(e.chunk)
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

// closeChunk makes sure that chunk i receives no new entries.
func (s *slab) closeChunk(i uint32) {
	if i == s.open {
		s.room = 0
	}
}

// wasteful reports whether moving entries would free a worthwhile amount of memory.
func (s *slab) wasteful() bool { return s.mostlyReleased() || s.dead > s.live/4+firstChunkBytes }

// mostlyReleased reports whether three quarters of a long list of chunks are released.
func (s *slab) mostlyReleased() bool { return s.free > 8 && int(s.free) > len(s.chunks)/4*3 }

// nextToEmpty examines the next chunk of a wasteful slab. If that chunk should be emptied, it is
// closed, and its entries are appended to buf.
func (s *slab) nextToEmpty(buf []*entry) []*entry {
	i := uint32(len(s.chunks) - 1) // without its last chunk, the list can shrink
	if !s.mostlyReleased() {
		i = (s.cursor + 1) % uint32(len(s.chunks))
		if s.cursor = i; s.chunks[i].top-s.chunks[i].live <= s.chunks[i].live/4 {
			return buf
		}
	}
	s.closeChunk(i)
	for c, offset := &s.chunks[i], uint32(0); offset < c.top; {
		e := c.at(offset)
		offset += entrySize(int(e.keyLen))
		if !e.deleted() {
			buf = append(buf, e)
		}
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
func (s *slab) dirtyEntries(f *prefetcher, w Collector, set chunkSet, from uint64, buf []*entry) []*entry {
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
			prefetchEnds(f, e, shortEntry)
			f.startIfFull()
			buf = append(buf, e)
		}
	}
	return buf
}
