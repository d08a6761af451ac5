package state

// compact moves entries out of chunks with many holes, so that those chunks are released.
// It does a limited amount of work, and reports whether more is left. sl must be locked, and the
// caller must not use the slot's entries afterwards, because they may have moved.
func (s *Store) compact(sl *slot) (more bool) {
	var buf [chunkBytes / entryBytes]*entry
	for work := 0; sl.readers == 0 && sl.wasteful(); work++ {
		if work >= walkBatch {
			return true
		}
		for _, e := range sl.nextToEmpty(buf[:0]) {
			s.move(sl, e)
			work++
		}
	}
	return false
}

// move replaces old with a copy in another chunk. The caller must move all entries of old's chunk.
func (s *Store) move(sl *slot, old *entry) {
	at := s.locateEntry(sl, old)
	sl.chunks[old.chunk].vacant = 0
	e := sl.insert(&at)
	e.counts = old.counts
	sl.setExtra(e, sl.extra(old))
	s.markDirty(sl, e, sl.dirtyFor(old))
	sl.redirectTakes(old, e)
	s.setBases(sl, e, s.basesOf(sl, old))
	s.setBases(sl, old, nil)
	sl.remove(at.hash, old)
	sl.open = e.chunk
}
