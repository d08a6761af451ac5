package server

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// The poller must not report a connection before its first watch. Otherwise a stale event for a
// reused descriptor could reach a half-initialized connection.
func TestEpollReportsOnlyWatchedSockets(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	nc, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	p, err := newEpoll()
	if err != nil {
		t.Fatal(err)
	}
	e := p.(*epoll)
	defer func() {
		e.stop()
		e.wait()
	}()
	c := &conn{net: nc}
	d, err := e.add(nc, c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.close(); err != nil {
			t.Error(err)
		}
	}()
	late := []unix.EpollEvent{{Events: unix.EPOLLIN, Fd: int32(d.(*epollSocket).fd)}}
	if e.find(late); len(e.ready) != 0 {
		t.Error("a connection was reported before watch was called")
	}
	if err := d.watch(toRead); err != nil {
		t.Fatal(err)
	}
	if e.find(late); len(e.ready) != 1 || e.ready[0] != c {
		t.Errorf("%d connections are reported, want this one", len(e.ready))
	}
}

// An event loop may stop polling a busy connection while that begins to wait. The connection must not fail.
func TestWatchBesideUnwatch(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	p, pollErr := newEpoll()
	if err != nil || pollErr != nil {
		t.Fatal(err, pollErr)
	}
	s := &epollSocket{epoll: p.(*epoll), fd: pair[0]}
	var running sync.WaitGroup
	var done atomic.Bool
	running.Go(func() {
		for !done.Load() {
			s.unwatch()
		}
	})
	for i := 0; i < 20_000 && err == nil; i++ {
		err = s.watch(toWriteOnce)
	}
	done.Store(true)
	running.Wait()
	if err := errors.Join(err, s.close(), unix.Close(pair[1])); err != nil {
		t.Error(err)
	}
	p.stop()
	p.wait() // closes the poller
}
