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
