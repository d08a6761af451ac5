package system

import (
	"io"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The system calls in this file never block, so they do not notify the Go scheduler. On a busy process, that
// saves about as much time as parsing a command. On an idle one, each notification would wake the runtime's
// monitor thread several times.

// ReadNow reads from a non-blocking socket. It returns syscall.EAGAIN if no input is available, and io.EOF if the
// peer has closed.
func ReadNow(fd int, b []byte) (int, error) {
	n, err := transfer(unix.SYS_READ, fd, b)
	if n == 0 && err == nil && len(b) > 0 {
		return 0, io.EOF
	}
	return n, err
}

// WriteNow writes as many bytes as fit into a non-blocking socket. It returns syscall.EAGAIN if none fit.
func WriteNow(fd int, b []byte) (int, error) { return transfer(unix.SYS_WRITE, fd, b) }

func transfer(call uintptr, fd int, b []byte) (int, error) {
	for {
		n, _, errno := unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b))) //nolint:gosec // as unix.Read does
		switch errno {
		case 0:
			return int(n), nil
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

// Boottime returns CLOCK_BOOTTIME in nanoseconds.
func Boottime() (int64, error) {
	var t unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0); errno != 0 { //nolint:gosec // as unix.ClockGettime does
		return 0, errno
	}
	return t.Nano(), nil
}
