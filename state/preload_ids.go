package state

// extraDepth is the number of steps in which an entry's extra is loaded into the CPU cache. Each step
// follows a pointer: to the chunk's extras, to the extra, to the Reservations, and to the replies of
// ended requests.
const extraDepth = 4

// preloadExtra does one of the steps that load an extra and its request IDs into the CPU cache. pointer is a
// result of extraOf. It reports whether a further step may have work.
func preloadExtra(f *preloader, pointer **extra, step int) bool {
	switch {
	case pointer == nil:
		return false
	case step == 0:
		preload(f, pointer)
		return true
	case step == 1:
		preload(f, *pointer)
		return *pointer != nil
	}
	ids := (*pointer).reservations()
	if step == 2 {
		preloadEnds(f, ids, 2*cacheLine)
	} else {
		preloadForAppend(f, ids.Ended())
	}
	return ids != nil
}

// preloadForAppend queues the first element of s, and the place where the next one will be appended.
func preloadForAppend[T any](f *preloader, s []T) {
	if s = s[:min(len(s)+1, cap(s))]; len(s) > 0 {
		preload(f, &s[0])
		preload(f, &s[len(s)-1])
	}
}

// preloadExtras preloads the extras and request IDs of n entries, if they may have any. It does each step for
// all of them, so that the cache misses overlap. Their slots must be locked.
func preloadExtras(f *preloader, mayHaveAny bool, n int, extraOf func(i int) **extra) {
	for step, deeper := 0, mayHaveAny; deeper && step < extraDepth; step++ {
		deeper = false
		for i := range n {
			deeper = preloadExtra(f, extraOf(i), step) || deeper
			f.startIfFull()
		}
		f.start()
	}
}
