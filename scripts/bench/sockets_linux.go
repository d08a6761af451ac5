package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// rawSockets makes its system calls without the Go runtime, whose timers can be a millisecond late, and whose
// other threads would compete for the cores. The sockets stay open until the process ends.
type rawSockets struct {
	denied    int // replies since the load began
	began     time.Time
	fds       [connections]rawFD
	replies   [connections]*bufio.Reader
	protocols [connections]protocol
	polled    []unix.PollFd
}

func openSockets(ctx context.Context, o order) (*rawSockets, error) {
	s := new(rawSockets)
	for i := range connections {
		var err error
		if s.fds[i], err = dialRaw(ctx, o.Addrs[i%len(o.Addrs)]); err != nil {
			return nil, err
		}
		s.replies[i] = bufio.NewReader(s.fds[i])
		if s.protocols[i], err = o.speak(s.replies[i], s.fds[i]); err != nil {
			return nil, err
		}
		if err := call(s.protocols[i]); err != nil { // the first reply also waits until the connection is accepted
			return nil, err
		}
	}
	return s, unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // by default, a timeout is 50 µs late
}

func (s *rawSockets) now() time.Duration {
	if s.began.IsZero() {
		s.began = time.Now()
	}
	return time.Since(s.began)
}

func (s *rawSockets) send(conn int) error { return s.protocols[conn].send() }

func (s *rawSockets) receive(conns []int, until time.Duration, answered func(int)) (end bool, err error) {
	runtime.Gosched() // or else the runtime interrupts with a signal
	s.polled = append(s.polled[:0], unix.PollFd{Fd: int32(unix.Stdin)})
	for _, conn := range conns {
		s.polled = append(s.polled, unix.PollFd{Fd: int32(s.fds[conn]), Events: unix.POLLIN})
	}
	timeout := unix.NsecToTimespec(int64(max(0, until-s.now())))
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL,
		uintptr(unsafe.Pointer(&s.polled[0])), uintptr(len(s.polled)), uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if errno != 0 && errno != unix.EINTR {
		return false, os.NewSyscallError("ppoll", errno)
	}
	for i, conn := range conns {
		for more := s.polled[i+1].Revents != 0; more; more = s.replies[conn].Buffered() > 0 {
			got, err := s.protocols[conn].receive()
			if err != nil {
				return false, err
			}
			if got == denied {
				s.denied++
			}
			if got != incomplete {
				answered(conn)
			}
		}
	}
	return s.polled[0].Revents != 0, nil
}

// rawFD is a blocking socket that the Go runtime does not know.
type rawFD int

func dialRaw(ctx context.Context, addr string) (rawFD, error) {
	conn, closeConn, err := dial(ctx, addr)
	if err != nil {
		return 0, err
	}
	defer closeConn()
	file, err := conn.(*net.TCPConn).File()
	if err != nil {
		return 0, err
	}
	defer func() { _ = file.Close() }()
	fd, err := unix.Dup(int(file.Fd()))
	if err != nil {
		return 0, err
	}
	return rawFD(fd), unix.SetNonblock(fd, false)
}

func (fd rawFD) Read(b []byte) (int, error) { return fd.call(unix.SYS_READ, b) }

func (fd rawFD) Write(b []byte) (int, error) { return fd.call(unix.SYS_WRITE, b) }

func (fd rawFD) call(trap uintptr, b []byte) (int, error) {
	switch n, _, errno := unix.RawSyscall(trap, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b))); {
	case errno != 0:
		return 0, errno
	case n == 0:
		return 0, io.EOF
	default:
		return int(n), nil
	}
}

// cpuTime reads the CPU clock of a process. It counts nanoseconds, whereas /proc has ticks of 10 ms.
func cpuTime(pid int) (time.Duration, error) {
	const scheduled = 2 // the kind of clock that clock_getcpuclockid(3) returns
	var used unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|scheduled), &used)
	return time.Duration(used.Nano()), err
}

// allowedCores returns the numbers of the cores on which this process may run.
func allowedCores() (cores []string, err error) {
	var set unix.CPUSet
	err = unix.SchedGetaffinity(0, &set)
	for core := 0; len(cores) < set.Count(); core++ {
		if set.IsSet(core) {
			cores = append(cores, strconv.Itoa(core))
		}
	}
	return cores, err
}
