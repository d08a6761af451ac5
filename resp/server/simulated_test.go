package server

import (
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

// Simulate gives the server's event loops a poller for in-memory connections, so that tests can use
// the fake clock of testing/synctest. Call it before Serve.
func Simulate(s *Server) {
	s.newPoller = func() (poller, error) {
		p := &simulated{changed: make(chan struct{}, 1), rings: make(chan struct{}, 1), done: make(chan struct{})}
		p.alarm = time.AfterFunc(time.Hour, func() { signal(p.rings) })
		return p, nil
	}
}

// simulated is a poller for in-memory connections. It rescans them after every state change.
type simulated struct {
	changed chan struct{}
	alarm   *time.Timer
	rings   chan struct{}
	done    chan struct{} // closed by stop

	mu      sync.Mutex // also guards the fields of each simulatedSocket
	sockets []*simulatedSocket
	stopped bool
}

func (p *simulated) add(nc net.Conn, c pollee) (descriptor, error) {
	if underlying(nc) != nc {
		return nil, errors.New("not plain")
	}
	s := &simulatedSocket{poller: p, conn: c, net: nc, empty: make(chan struct{}, 1)}
	p.change(func() { p.sockets = append(p.sockets, s) })
	go s.receive()
	return s, nil
}

// change runs do under the lock and then wakes the poller.
func (p *simulated) change(do func()) {
	p.mu.Lock()
	do()
	p.mu.Unlock()
	signal(p.changed)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (p *simulated) wait() (ready []pollee) {
	for {
		p.mu.Lock()
		for _, s := range p.sockets {
			if s.reported {
				ready, s.reported = append(ready, s.conn), false
			}
			if s.isReady() {
				ready = append(ready, s.conn)
				if s.what != toRead {
					s.watched = false
				}
			}
		}
		stopped := p.stopped
		p.mu.Unlock()
		if stopped || len(ready) > 0 {
			return ready
		}
		<-p.changed
	}
}

func (*simulated) reportIfAwake(pollee) bool { return false }

func (p *simulated) setAlarm(d time.Duration) { p.alarm.Reset(d) }

func (p *simulated) awaitAlarm() bool {
	select {
	case <-p.rings:
		return true
	case <-p.done:
		return false
	}
}

func (p *simulated) stop() {
	p.alarm.Stop()
	close(p.done)
	p.change(func() { p.stopped = true })
}

// simulatedSocket emulates a non-blocking socket on a pipe. A write blocks for at most 1 ms of fake
// time, and takes no time if the peer is reading.
type simulatedSocket struct {
	poller *simulated
	conn   pollee
	net    net.Conn
	empty  chan struct{} // signaled when all buffered input has been read

	reported bool
	watched  bool
	what     interest
	in       []byte // buffered input
	end      error  // error that ended the input, such as io.EOF
	writing  chan struct{}
	written  int // byte count of the last completed write
	failed   error
}

func (s *simulatedSocket) report() { s.poller.change(func() { s.reported = true }) }

func (s *simulatedSocket) isReady() bool {
	if !s.watched {
		return false
	}
	switch s.what {
	case toWriteOnce:
		return s.writing == nil || isDone(s.writing)
	case toPeerCloseOnce:
		return s.end != nil
	default:
		return len(s.in) > 0 || s.end != nil
	}
}

func isDone(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// receive buffers input in the background, like the kernel does for a real socket.
func (s *simulatedSocket) receive() {
	buf := make([]byte, 4<<10)
	for {
		n, err := s.net.Read(buf)
		s.poller.change(func() { s.in, s.end = buf[:n], err })
		if err != nil {
			return
		}
		<-s.empty
	}
}

func (s *simulatedSocket) read(b []byte) (int, error) {
	s.poller.mu.Lock()
	defer s.poller.mu.Unlock()
	n := copy(b, s.in)
	switch s.in = s.in[n:]; {
	case n == 0 && s.end != nil:
		return 0, s.end
	case n == 0:
		return 0, errWouldBlock
	case len(s.in) == 0 && s.end == nil:
		signal(s.empty)
	}
	return n, nil
}

// write starts a background write and returns errWouldBlock if it takes more than 1 ms. The next
// call waits for the same write.
func (s *simulatedSocket) write(b []byte) (int, error) {
	const moment = time.Millisecond
	if s.writing == nil {
		done := make(chan struct{})
		s.poller.change(func() { s.writing = done })
		go func() {
			s.written, s.failed = s.net.Write(b)
			s.poller.change(func() { close(done) })
		}()
	}
	select {
	case <-s.writing:
		s.poller.change(func() { s.writing = nil })
		return s.written, s.failed
	case <-time.After(moment):
		return 0, errWouldBlock
	}
}

// awaitRoom returns at once, because write waits for a moment.
func (*simulatedSocket) awaitRoom(time.Duration) error { return nil }

func (s *simulatedSocket) watch(what interest) error {
	s.poller.change(func() { s.watched, s.what = true, what })
	return nil
}

func (s *simulatedSocket) unwatch() { s.poller.change(func() { s.watched = false }) }

func (s *simulatedSocket) peerClosed() bool {
	s.poller.mu.Lock()
	defer s.poller.mu.Unlock()
	return s.end != nil
}

func (s *simulatedSocket) closeWrite() error { return errors.New("a pipe cannot be half closed") }

func (s *simulatedSocket) shutdown() { s.net.Close() }

func (s *simulatedSocket) close() error {
	s.poller.change(func() {
		s.poller.sockets = slices.DeleteFunc(s.poller.sockets, func(other *simulatedSocket) bool { return other == s })
	})
	signal(s.empty)
	return s.net.Close()
}
