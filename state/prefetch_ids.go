package state

// extraDepth is the number of steps in which an entry's extra is loaded into the CPU cache. Each step
// follows a pointer: to the chunk's extras, to the extra, to the Reservations, and to the replies of
// ended requests.
const extraDepth = 4

// prefetchExtra does one of the steps that load an extra and its request IDs into the CPU cache. pointer is a
// result of extraOf. It reports whether a further step may have work.
func prefetchExtra(f *prefetcher, pointer **extra, step int) bool {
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

// prefetchExtras prefetches the extras and request IDs of n entries, if they may have any. It does each step for
// all of them, so that the cache misses overlap. Their slots must be locked.
func prefetchExtras(f *prefetcher, mayHaveAny bool, n int, extraOf func(i int) **extra) {
	for step, deeper := 0, mayHaveAny; deeper && step < extraDepth; step++ {
		deeper = false
		for i := range n {
			deeper = prefetchExtra(f, extraOf(i), step) || deeper
			f.startIfFull()
		}
		f.start()
	}
}
