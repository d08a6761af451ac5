package state

// compact moves entries out of chunks with many deleted entries, so that those chunks are released.
// It does a limited amount of work, and reports whether more is left. sl must be locked, and the
// caller must not use the slot's entries afterwards, because a moved entry counts as deleted.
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

// move replaces old with a copy in another chunk.
func (s *Store) move(sl *slot, old *entry) {
	at := s.locateRecord(sl.number, &Record{Key: old.key(), Policy: old.policy()})
	e := sl.insert(&at)
	e.counts = old.counts
	sl.setExtra(e, sl.extra(old))
	s.markDirty(sl, e, sl.dirtyFor(old))
	takes := sl.takeRecords()
	for i := range takes {
		if takes[i].entry == old {
			takes[i].entry = e
		}
	}
	sl.remove(at.hash, old)
}
