package state

import (
	"unsafe"

	"github.com/rlserver/rlserver/internal/base/cpucache"
)

// cacheLine is the size of a CPU cache line in bytes.
const cacheLine = 64

// preloader collects addresses, and loads them into the CPU cache together. A prefetch instruction
// waits for its page table lookup, and these lookups overlap only if few other instructions are in
// between. Any address is harmless, so the garbage collector need not know them.
type preloader struct {
	n         uint
	addresses [4 * cpucache.Batch]uintptr
}

// add queues the memory offset bytes after p. There is room for four addresses of each of cpucache.Batch
// buckets, and a caller with more must use startIfFull.
func (f *preloader) add(p unsafe.Pointer, offset int) {
	f.addresses[f.n] = uintptr(p) + uintptr(offset)
	f.n++
}

// startIfFull makes room for two more addresses.
func (f *preloader) startIfFull() {
	if f.n > uint(len(f.addresses)-2) {
		f.start()
	}
}

// start starts loading the queued addresses, and empties the queue.
func (f *preloader) start() {
	fetch(f.addresses[:f.n])
	f.n = 0
}

// preload queues the CPU cache line at p, which may be nil.
func preload[T any](f *preloader, p *T) { f.add(unsafe.Pointer(p), 0) }

// preloadEnds queues the first and the last of size bytes at p, which may be in two cache lines.
func preloadEnds[T any](f *preloader, p *T, size int) {
	f.add(unsafe.Pointer(p), 0)
	f.add(unsafe.Pointer(p), size-1)
}

// preloadTail queues the part of a slot after slotHead, which reading and installing records need too.
func preloadTail(f *preloader, sl *slot) {
	f.add(unsafe.Pointer(sl), slotHead)
	f.add(unsafe.Pointer(sl), int(unsafe.Sizeof(*sl))-1)
}

// The sizes for preloadEnds.
const (
	slotHead        = 2 * cacheLine // the part of a slot that every decision needs
	shortEntry      = entryBytes + placeBytes
	descriptionSize = int(unsafe.Sizeof(chunk{}))
	cellsSize       = lookupWays * int(unsafe.Sizeof(lookupCell(0)))
)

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
