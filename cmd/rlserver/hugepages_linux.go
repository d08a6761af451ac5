package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"reflect"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rlserver/rlserver/internal/base/background"
)

// useHugePages asks the kernel to back the growing heap with 2 MB pages, until ctx ends. With a
// million keys, page table lookups for 4 KB pages cause half of a decision's wait for memory.
// Neither Go's runtime nor most systems enable huge pages by default.
func useHugePages(ctx context.Context) {
	for advised := uintptr(0); ; {
		// Request huge pages only for the new part of the heap. In the old part, merging pages that
		// the runtime has released would block a core for some milliseconds per page.
		if heap := heapRange(); heap.end > advised {
			memoryRange{max(heap.begin, advised), heap.end}.useHugePages()
			advised = heap.end
		}
		if !background.Sleep(ctx, background.UntilTick(time.Second)) {
			return
		}
	}
}

// memoryRange is the address range [begin, end) of this process.
type memoryRange struct{ begin, end uintptr }

// useHugePages requests huge pages for the range. It ignores errors, because normal pages work too.
func (r memoryRange) useHugePages() {
	// Use huge pages for memory that is first touched later.
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, r.begin, r.end-r.begin, unix.MADV_HUGEPAGE)
	// Merge the pages that are already in use into huge pages.
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, r.begin, r.end-r.begin, unix.MADV_COLLAPSE)
}

// heapRange returns the address range of the Go heap: the adjacent writable mappings around a heap
// object. The heap grows towards higher addresses.
func heapRange() (heap memoryRange) {
	maps, err := os.Open("/proc/self/maps")
	if err != nil {
		return memoryRange{}
	}
	defer func() { _ = maps.Close() }()
	object := reflect.ValueOf(new([64]byte)).Pointer()
	for lines := bufio.NewScanner(maps); lines.Scan(); {
		var r memoryRange
		var rights string
		if _, err := fmt.Sscanf(lines.Text(), "%x-%x %s", &r.begin, &r.end, &rights); err != nil {
			return memoryRange{}
		}
		switch writable := strings.HasPrefix(rights, "rw"); {
		case writable && r.begin == heap.end:
			heap.end = r.end
		case heap.begin <= object && object < heap.end:
			return heap
		case writable:
			heap = r
		}
	}
	return memoryRange{}
}
