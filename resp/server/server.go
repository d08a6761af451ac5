package server

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/accept"
	"github.com/rlserver/rlserver/resp"
)

// ErrClosed is returned by Serve once Shutdown was called.
var ErrClosed = errors.New("server closed")

// Server serves Redis clients on any number of listeners.
type Server struct {
	cfg    Config
	tuning atomic.Pointer[Tuning] // current settings; overrides cfg.Tuning

	stopping context.Context // ends when Shutdown is called
	stop     context.CancelFunc
	running  sync.WaitGroup // counts open connections

	loops     *loops // event loops, or nil; set before the first connection
	stopLoops sync.Once
	newPoller func() (poller, error)

	ids     atomic.Int64 // last connection ID assigned
	refused atomic.Int64
	guests  atomic.Int64 // open Guest connections
	read    atomic.Int64 // bytes read from connections that have since closed, and from guests
	written atomic.Int64

	mu              sync.Mutex // never held during a handler or callback, except Kill's match function
	killing         bool       // Shutdown timed out, so connections still being opened are killed too
	accepted        int64
	admitted        int // current connections, including those not yet registered in conns
	listeners       map[net.Listener]struct{}
	conns           map[int64]*conn
	unauthenticated map[string]int // number of unauthenticated connections by address
}

// New validates cfg and returns a Server. Call Serve to start it.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{
		cfg:             cfg,
		newPoller:       newEpoll,
		listeners:       make(map[net.Listener]struct{}),
		conns:           make(map[int64]*conn),
		unauthenticated: make(map[string]int),
	}
	s.tuning.Store(&cfg.Tuning)
	s.stopping, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// Serve accepts connections on ln and closes ln when it returns. After Shutdown it returns
// ErrClosed. It reports a failed accept and retries with a delay that grows from 5 ms to one
// second, so running out of descriptors causes neither an exit nor a busy loop.
func (s *Server) Serve(ln net.Listener) error {
	if err := s.track(ln); err != nil {
		return errors.Join(err, ln.Close())
	}
	defer s.untrack(ln)
	return cmp.Or(accept.Loop(s.stopping, ln, s.open, s.cfg.Events.Accept), ErrClosed)
}

func (s *Server) track(ln net.Listener) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() != nil {
		return ErrClosed
	}
	if err := s.startLoops(); err != nil {
		return err
	}
	s.listeners[ln] = struct{}{}
	return nil
}

// startLoops starts the configured event loops, unless they are running. The caller must hold s.mu.
func (s *Server) startLoops() (err error) {
	if s.loops == nil && s.cfg.Loops > 0 {
		s.loops, err = newLoops(s.cfg.Loops, s.newPoller)
	}
	return err
}

func (s *Server) untrack(ln net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, ln)
	_ = ln.Close() // Shutdown may already have closed the listener
}

// Tune changes limits and timeouts at run time. Existing connections stay open even if they exceed
// the new MaxClients. New timeouts apply to all connections, WriteTimeout from the next write.
func (s *Server) Tune(t Tuning) error {
	if err := t.validateTuning(); err != nil {
		return err
	}
	s.tuning.Store(&t)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() != nil {
		return nil
	}
	for _, c := range s.conns {
		if c.handshakeDone.Load() {
			c.expireRead()
		}
	}
	return nil
}

// killTimeout is how long Shutdown waits for killed connections to finish.
const killTimeout = time.Second

// Shutdown stops accepting connections, and closes each connection after replying to the commands
// that have arrived. If ctx ends first, it kills the remaining connections and returns ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.stop()
	for ln := range s.listeners {
		_ = ln.Close() // makes the Accept call in Serve return
	}
	for _, c := range s.conns {
		c.interrupt()
	}
	s.mu.Unlock()

	drained := make(chan struct{})
	go func() {
		s.running.Wait()
		s.stopLoops.Do(func() {
			if s.loops != nil {
				s.loops.release()
			}
		})
		close(drained)
	}()
	select {
	case <-drained:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	s.killing = true
	s.mu.Unlock()
	s.Kill(func(resp.ClientInfo) bool { return true })
	// A running command cannot be interrupted and may be stuck, so wait only long enough for the
	// connections to notice that they were killed.
	select {
	case <-drained:
	case <-time.After(killTimeout):
	}
	return ctx.Err()
}
