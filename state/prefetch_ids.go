package state

// extraDepth is the number of steps in which an entry's extra is loaded into the CPU cache. Each step
// follows a pointer: to the chunk's extras, to the extra, to the Reservations, and to the replies of
// ended requests.
const extraDepth = 4

// prefetchExtra does one of the steps that load e's extra and its request IDs into the CPU cache. It
// reports whether a further step may have work. Callers do one step for many entries, so that the
// cache misses overlap. The slot must be locked.
func (s *slab) prefetchExtra(f *prefetcher, e *entry, step int) bool {
	pointer := s.extraOf(e)
	switch {
	case pointer == nil:
		return false
	case step == 0:
		prefetch(f, pointer)
		return true
	case step == 1:
		prefetch(f, *pointer)
		return *pointer != nil
	}
	ids := (*pointer).reservations()
	if step == 2 {
		prefetchEnds(f, ids, 2*cacheLine)
	} else {
		prefetchForAppend(f, ids.Ended())
	}
	return ids != nil
}

// prefetchForAppend queues the first element of s, and the place where the next one will be appended.
func prefetchForAppend[T any](f *prefetcher, s []T) {
	if s = s[:min(len(s)+1, cap(s))]; len(s) > 0 {
		prefetch(f, &s[0])
		prefetch(f, &s[len(s)-1])
	}
}

// prefetchExtras prefetches the extras and request IDs of n entries of a locked slot.
func (s *slab) prefetchExtras(f *prefetcher, n int, entryAt func(i int) *entry) {
	for step, deeper := 0, s.hadExtras; deeper && step < extraDepth; step++ {
		deeper = false
		for i := range n {
			deeper = s.prefetchExtra(f, entryAt(i), step) || deeper
			f.startIfFull()
		}
		f.start()
	}
}
