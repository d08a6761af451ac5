package server

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/polled"
)

// polledSocket implements polled.Socket.
type polledSocket struct {
	socket descriptor
	loop   *loop
	state  connState
	closed atomic.Bool
	ended  chan error // receives the error that ends Serve

	// These fields belong to the goroutine that has made state busy.
	read      func() error
	exhausted bool // a read has not filled its buffer, so another one would find no input

	mu      sync.Mutex // guards backlog, and keeps the descriptor open during a write
	backlog []byte
}

// Adopt lets an event loop serve nc for another protocol, or returns nil. Such a connection counts against
// no limit, and outlasts Shutdown.
func (s *Server) Adopt(nc net.Conn) polled.Socket {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() != nil || s.startLoops() != nil || s.loops == nil {
		return nil
	}
	p := &polledSocket{loop: s.loops.pick(), ended: make(chan error, 1)}
	p.state.Store(busy | notPolled)
	var err error
	if p.socket, err = p.loop.poller.add(nc, p); err != nil {
		return nil
	}
	s.loops.users.Add(1)
	return p
}

// Serve implements polled.Socket.
func (p *polledSocket) Serve(read func() error) error {
	p.read = read
	p.readAndPark() // a layer above the socket may have buffered input
	err := <-p.ended
	_ = p.Close() // ends a wait in Drain, which holds p.mu
	p.mu.Lock()
	_ = p.socket.close() // a failed close cannot be handled
	p.mu.Unlock()
	p.loop.loops.release()
	return err
}

// serveReady implements pollee.
func (p *polledSocket) serveReady(*loop, uint64) {
	if p.state.CompareAndSwap(parked, busy) || p.state.claimUnwatched(p.socket) {
		p.readAndPark()
	}
}

// readAndPark handles the input of a claimed socket. After an error, the socket stays busy for good.
func (p *polledSocket) readAndPark() {
	p.exhausted = false
	err := p.read()
	if errors.Is(err, errWouldBlock) {
		err = nil
	}
	for err == nil {
		if p.state.CompareAndSwap(busy, parked) {
			return
		}
		p.state.Store(busy)
		err = p.socket.watch(toRead)
	}
	p.ended <- err
}

// Read implements polled.Socket.
func (p *polledSocket) Read(b []byte) (int, error) {
	if p.closed.Load() {
		return 0, net.ErrClosed
	}
	if p.exhausted {
		return 0, errWouldBlock
	}
	n, err := p.socket.read(b)
	p.exhausted = n < len(b)
	return n, err
}

// Write implements polled.Socket.
func (p *polledSocket) Write(b []byte) (n int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.backlog) == 0 {
		if n, err = p.writeSome(b); err != nil {
			return 0, err
		}
	}
	p.backlog = append(p.backlog, b[n:]...)
	return len(b), nil
}

// writeSome writes as many bytes as fit, perhaps none. The caller must hold p.mu.
func (p *polledSocket) writeSome(b []byte) (int, error) {
	if p.closed.Load() {
		return 0, net.ErrClosed
	}
	n, err := p.socket.write(b)
	if errors.Is(err, errWouldBlock) {
		return 0, nil
	}
	return n, err
}

// Backlogged implements polled.Socket.
func (p *polledSocket) Backlogged() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.backlog) > 0
}

// Drain implements polled.Socket. The other methods that write wait for it.
func (p *polledSocket) Drain(timeout time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.backlog) > 0 {
		n, err := p.writeSome(p.backlog)
		if err == nil && n == 0 {
			err = p.socket.awaitRoom(timeout)
		}
		if err != nil {
			return err
		}
		p.backlog = p.backlog[n:]
	}
	p.backlog = nil
	return nil
}

// Later implements polled.Socket.
func (p *polledSocket) Later(task func()) bool {
	return !p.closed.Load() && p.loop.poller.reportIfAwake(loopTask(task))
}

// Close implements polled.Socket. The poller reports a socket that is shut down, so the loop notices it.
func (p *polledSocket) Close() error {
	p.closed.Store(true)
	p.socket.shutdown()
	return nil
}

// loopTask is a pollee without a socket.
type loopTask func()

func (t loopTask) serveReady(*loop, uint64) { t() }
