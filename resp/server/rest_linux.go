//go:build !nolinkname

package server

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// restingEpollWait is unix.EpollWait without a timeout, but gives the goroutine's processor back first. The
// runtime promises to keep the two functions that it calls; see reschedule.
//
//go:nosplit
//go:norace
func restingEpollWait(fd int, events []unix.EpollEvent) (int, error) {
	const forever = ^uintptr(0)
	first := unsafe.SliceData(events)
	enterBlockingSyscall()
	n, _, errno := syscall.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(fd), uintptr(unsafe.Pointer(first)), uintptr(len(events)), forever, 0, 0) //nolint:gosec // as unix.EpollWait does
	exitSyscall()
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

//go:linkname enterBlockingSyscall runtime.entersyscallblock
func enterBlockingSyscall()

//go:linkname exitSyscall runtime.exitsyscall
func exitSyscall()
