package server

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// epoll is the Linux poller of one event loop.
type epoll struct {
	fd     int
	wakeFD int // eventfd that wake writes to in order to interrupt wait
	events [maxReady]unix.EpollEvent
	ready  []pollee
	polled bool // the last wait has asked the kernel

	alarm   *os.File // a timerfd, for which the Go runtime waits
	alarmFD int

	mu       sync.Mutex     // guards the fields below, and keeps descriptors from being closed and reused during a call
	conns    map[int]pollee // open connections by descriptor, added by their first watch
	reported []pollee       // the next wait returns these; see epollSocket.report
	blocked  bool           // wait may be blocked, and wake was not called since
	stopped  bool
}

var errNotPlain = errors.New("not a plain TCP connection")

func newEpoll() (poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	wakeFD, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err == nil {
		// Edge-triggered, the eventfd causes an event after each write and never has to be read.
		err = unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, wakeFD, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: int32(wakeFD)})
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	alarmFD, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, errors.Join(err, unix.Close(wakeFD), unix.Close(fd))
	}
	return &epoll{
		fd: fd, wakeFD: wakeFD, ready: make([]pollee, 0, maxReady), conns: make(map[int]pollee),
		alarm: os.NewFile(uintptr(alarmFD), "timerfd"), alarmFD: alarmFD,
	}, nil
}

// add takes a TCP socket away from the Go runtime: it duplicates the descriptor and closes the
// original. Otherwise each packet would wake the runtime's poller as well as the event loop.
func (e *epoll) add(nc net.Conn, p pollee) (descriptor, error) {
	tcp, plain := nc.(*net.TCPConn)
	if !plain {
		return nil, errNotPlain
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil, err
	}
	var fd int
	var failed error
	if err := raw.Control(func(old uintptr) {
		fd, failed = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0)
	}); err != nil {
		return nil, err
	}
	if failed != nil {
		return nil, failed
	}
	_ = tcp.Close() // the duplicate keeps the socket open
	return &epollSocket{epoll: e, fd: fd, conn: p}, nil
}

// wait returns reported connections without a system call, but not twice in a row, so that they cannot
// keep the sockets waiting.
func (e *epoll) wait() []pollee {
	for {
		var events []unix.EpollEvent
		timeout := e.beginWait()
		if e.polled = timeout != 0 || !e.polled; e.polled {
			n, err := unix.EpollWait(e.fd, e.events[:], timeout)
			if err != nil { // a signal interrupted EpollWait, so retry
				continue
			}
			events = e.events[:n]
		}
		if !e.find(events) {
			_ = unix.Close(e.wakeFD) // a failed close cannot be handled
			_ = unix.Close(e.fd)
			_ = e.alarm.Close()
			return nil
		}
		if len(e.ready) > 0 {
			return e.ready
		}
	}
}

// beginWait returns the timeout for EpollWait: 0 if there are reported connections, and otherwise
// -1 for none.
func (e *epoll) beginWait() (timeout int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.blocked = len(e.reported) == 0; e.blocked {
		return -1
	}
	return 0
}

// find fills e.ready with the reported connections and those of the events. It returns false if stop
// was called. A stale event may match a new connection that reuses the descriptor, which causes a
// harmless extra read.
func (e *epoll) find(events []unix.EpollEvent) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ready = append(e.ready[:0], e.reported...)
	clear(e.reported)
	e.reported, e.blocked = e.reported[:0], false
	for i := range events {
		if c := e.conns[int(events[i].Fd)]; c != nil {
			e.ready = append(e.ready, c)
		}
	}
	return !e.stopped
}

func (e *epoll) reportIfAwake(p pollee) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.blocked {
		e.reported = append(e.reported, p)
	}
	return !e.blocked
}

func (e *epoll) setAlarm(d time.Duration) {
	// The call cannot fail, because the descriptor stays open as long as the loop runs.
	_ = unix.TimerfdSettime(e.alarmFD, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil)
}

func (e *epoll) awaitAlarm() bool {
	var rings [8]byte
	_, err := e.alarm.Read(rings[:])
	return err == nil
}

func (e *epoll) stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stopped = true
	e.wake()
}

// wake interrupts wait. The caller must hold e.mu.
func (e *epoll) wake() {
	e.blocked = false
	var one [8]byte
	binary.NativeEndian.PutUint64(one[:], 1)
	_, _ = unix.Write(e.wakeFD, one[:]) // cannot fail: the counter is far from full
}

// epollSocket is a non-blocking socket that belongs to one epoll instance.
type epollSocket struct {
	epoll *epoll
	fd    int
	conn  pollee

	closed bool // guarded by epoll.mu
}

// read and write never block, so no signal can interrupt them.
func (s *epollSocket) read(b []byte) (int, error) {
	n, err := unix.Read(s.fd, b)
	if n == 0 && len(b) > 0 {
		return 0, io.EOF
	}
	return max(n, 0), err
}

func (s *epollSocket) write(b []byte) (int, error) {
	n, err := unix.Write(s.fd, b)
	return max(n, 0), err
}

func (s *epollSocket) awaitRoom(timeout time.Duration) error {
	if !pollOne(s.fd, unix.POLLOUT, timeout) {
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (s *epollSocket) peerClosed() bool { return peerHasClosed(s.fd) }

func (s *epollSocket) closeWrite() error { return unix.Shutdown(s.fd, unix.SHUT_WR) }

func (s *epollSocket) close() error {
	s.epoll.mu.Lock()
	defer s.epoll.mu.Unlock()
	s.closed = true
	delete(s.epoll.conns, s.fd)
	return unix.Close(s.fd)
}

// watch asks epoll to report the given event. The connection enters epoll.conns here and not in
// add, because a stale event for a reused descriptor must not reach a half-initialized connection.
func (s *epollSocket) watch(what interest) error {
	s.epoll.mu.Lock()
	defer s.epoll.mu.Unlock() // an unwatch between the two calls below would make the second fail
	s.epoll.conns[s.fd] = s.conn
	event := unix.EpollEvent{Fd: int32(s.fd), Events: unix.EPOLLIN}
	switch what {
	case toRead:
	case toReadOnce:
		event.Events |= unix.EPOLLONESHOT
	case toWriteOnce:
		event.Events = unix.EPOLLOUT | unix.EPOLLONESHOT
	case toPeerCloseOnce:
		event.Events = unix.EPOLLRDHUP | unix.EPOLLONESHOT
	}
	err := unix.EpollCtl(s.epoll.fd, unix.EPOLL_CTL_ADD, s.fd, &event)
	if errors.Is(err, unix.EEXIST) {
		err = unix.EpollCtl(s.epoll.fd, unix.EPOLL_CTL_MOD, s.fd, &event)
	}
	return err
}

// unwatch removes the socket from the epoll set. Clearing the event mask would not be enough,
// because epoll always reports a hang-up.
func (s *epollSocket) unwatch() {
	// Ignore the error: the socket may not be in the epoll set.
	s.ifOpen(func() { _ = unix.EpollCtl(s.epoll.fd, unix.EPOLL_CTL_DEL, s.fd, nil) })
}

func (s *epollSocket) report() {
	s.ifOpen(func() {
		e := s.epoll
		if e.reported = append(e.reported, s.conn); e.blocked {
			e.wake()
		}
	})
}

func (s *epollSocket) shutdown() {
	// Ignore the error: shutting the socket down may fail if the client has disconnected.
	s.ifOpen(func() { _ = unix.Shutdown(s.fd, unix.SHUT_RDWR) })
}

// ifOpen calls do if the descriptor is open, and keeps it open during the call.
func (s *epollSocket) ifOpen(do func()) {
	s.epoll.mu.Lock()
	defer s.epoll.mu.Unlock()
	if !s.closed {
		do()
	}
}

// peerHasClosed reports whether the peer has closed its sending side, even if unread input remains.
func peerHasClosed(fd int) bool { return pollOne(fd, unix.POLLRDHUP, 0) }

// pollOne reports whether one of the events occurs within timeout, or the socket has failed.
func pollOne(fd int, events int16, timeout time.Duration) bool {
	left := unix.NsecToTimespec(int64(timeout)) // the kernel updates it, so a signal does not extend the wait
	for {
		n, err := unix.Ppoll([]unix.PollFd{{Fd: int32(fd), Events: events}}, &left, nil)
		if !errors.Is(err, unix.EINTR) {
			return n > 0
		}
	}
}
