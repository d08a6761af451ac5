package system

import (
	"cmp"
	"errors"
	"io"
	"net"
	"syscall"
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

// Direct returns a connection that uses ReadNow and WriteNow, or nc itself unless that is TCP. It is for small
// messages that are quickly handled: while the monitor thread sleeps, it interrupts no goroutine.
func Direct(nc net.Conn) net.Conn {
	if tcp, ok := nc.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			return directConn{Conn: nc, raw: raw}
		}
	}
	return nc
}

type directConn struct {
	net.Conn

	raw syscall.RawConn // waits for the socket, within the deadlines of Conn
}

// Read implements net.Conn.
func (c directConn) Read(b []byte) (n int, err error) {
	waitErr := c.raw.Read(func(fd uintptr) (done bool) {
		n, err = ReadNow(int(fd), b)
		return !errors.Is(err, syscall.EAGAIN)
	})
	return n, cmp.Or(waitErr, err)
}

// Write implements net.Conn.
func (c directConn) Write(b []byte) (written int, err error) {
	waitErr := c.raw.Write(func(fd uintptr) (done bool) {
		for err = nil; err == nil && written < len(b); {
			var n int
			n, err = WriteNow(int(fd), b[written:])
			written += n
		}
		return !errors.Is(err, syscall.EAGAIN)
	})
	return written, cmp.Or(waitErr, err)
}
