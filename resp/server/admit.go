package server

import (
	"net"
	"time"

	"github.com/rlserver/rlserver/internal/base/accept"
)

// errMaxClients is the reply to a client that exceeds a connection limit. It must be identical to
// the text of Redis, because clients match on it.
const errMaxClients = "-ERR max number of clients reached\r\n"

// admission is how a connection counts against MaxClientsPerAddr.
type admission struct {
	host            string // see accept.Host
	unauthenticated bool   // the connection still counts
}

// open starts serving a newly accepted connection, or refuses it.
func (s *Server) open(nc net.Conn) {
	c := newConn(s, nc)
	if reason := s.admit(&c.admission); reason != "" {
		s.refuse(nc, reason, errMaxClients)
		return
	}
	accept.KeepAlive(underlying(nc), s.cfg.KeepAlive)
	s.assignLoop(c)
	c.start(s.ids.Add(1))
	s.register(c)
	if c.socket == nil {
		go c.serve()
		return
	}
	c.parkOrEnd(c.begin())
}

// assignLoop assigns c to an event loop, if the server has any. c uses its own goroutine instead if
// it is not plain TCP or its descriptor cannot be duplicated.
func (s *Server) assignLoop(c *conn) {
	if s.loops == nil {
		return
	}
	if socket, err := newSocket(c, s.loops.pick()); err == nil {
		c.socket, c.net = socket, socket
	}
}

// admit counts c against the connection limits. It returns the reason for refusing c, or "" if c is
// accepted.
func (s *Server) admit(c *admission) Reason {
	s.mu.Lock()
	defer s.mu.Unlock()
	tuning := s.tuning.Load()
	switch {
	case s.stopping.Err() != nil:
		return ReasonShutdown
	case s.admitted >= tuning.MaxClients:
		return ReasonClients
	case tuning.MaxClientsPerAddr > 0 && s.unauthenticated[c.host] >= tuning.MaxClientsPerAddr:
		return ReasonPerAddr
	}
	s.accepted++
	s.admitted++
	c.unauthenticated = true
	s.unauthenticated[c.host]++
	s.running.Add(1)
	return ""
}

// refuse closes a connection that was not admitted. A plain TCP client over a limit first gets
// reply, which cannot block because a new socket's send buffer is empty. A TLS client could
// not read a reply before the handshake.
func (s *Server) refuse(nc net.Conn, reason Reason, reply string) {
	s.refused.Add(1)
	if s.cfg.Events.Refused != nil {
		s.cfg.Events.Refused(nc.RemoteAddr().String(), reason)
	}
	if tcp, plain := nc.(*net.TCPConn); plain && reason != ReasonShutdown {
		if tcp.SetWriteDeadline(s.cfg.Deadline(time.Second)) == nil {
			_, _ = tcp.Write([]byte(reply)) // best effort: the connection is closed anyway
		}
	}
	closeNow(nc)
}

// register adds c to the server's connection table. c must already have a session.
func (s *Server) register(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns[c.session.ID()] = c
	if s.killing {
		c.kill()
	}
	if c.session.Authenticated {
		s.releaseAddrCount(&c.admission)
	}
}

// markAuthenticated stops counting c against MaxClientsPerAddr.
func (s *Server) markAuthenticated(c *admission) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseAddrCount(c)
}

func (s *Server) releaseAddrCount(c *admission) {
	if !c.unauthenticated {
		return
	}
	c.unauthenticated = false
	if s.unauthenticated[c.host]--; s.unauthenticated[c.host] == 0 {
		delete(s.unauthenticated, c.host)
	}
}

func (s *Server) unregister(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseAddrCount(&c.admission)
	delete(s.conns, c.session.ID())
	s.admitted--
	s.read.Add(c.read.Load())
	s.written.Add(c.written.Load())
}

// underlying returns the connection below a TLS connection, or nc itself without TLS.
func underlying(nc net.Conn) net.Conn {
	if t, ok := nc.(interface{ NetConn() net.Conn }); ok {
		return t.NetConn()
	}
	return nc
}

// closeNow closes nc without the TLS close notification, which could block if the client does not
// read.
func closeNow(nc net.Conn) { _ = underlying(nc).Close() } // nc may already be closed
