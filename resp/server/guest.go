package server

import (
	"errors"
	"net"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/accept"
	"github.com/rlserver/rlserver/resp"
)

// Guest is a connection that another server serves with another protocol, such as HTTP. It counts
// against the connection limits of a Server and in its Stats, because all connections of a process
// share one limit on open files. Clients, Kill, Shutdown and the timeouts ignore it.
type Guest struct {
	net.Conn
	admission

	server *Server
	why    Reason
	closed atomic.Bool
}

// Admit counts nc against the connection limits until the returned Guest is closed. Events.Closed
// then receives the reason why. If nc exceeds a limit, Admit sends refusal to it, closes it and
// returns nil.
func (s *Server) Admit(nc net.Conn, why Reason, refusal string) *Guest {
	g := &Guest{Conn: nc, server: s, why: why}
	g.host = accept.Host(nc.RemoteAddr())
	if reason := s.admit(&g.admission); reason != "" {
		s.refuse(nc, reason, refusal)
		return nil
	}
	s.running.Done() // Shutdown does not wait for a guest
	s.guests.Add(1)
	accept.KeepAlive(underlying(nc), s.cfg.KeepAlive)
	return g
}

// Authenticated stops counting g against MaxClientsPerAddr.
func (g *Guest) Authenticated() { g.server.markAuthenticated(&g.admission) }

// Read implements net.Conn.
func (g *Guest) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	g.server.read.Add(int64(n))
	return n, err
}

// Write implements net.Conn.
func (g *Guest) Write(b []byte) (int, error) {
	n, err := g.Conn.Write(b)
	g.server.written.Add(int64(n))
	return n, err
}

// CloseWrite shuts down the sending side of a TCP connection. Package net/http uses it so that a
// client receives the reply to a request that was not read to its end.
func (g *Guest) CloseWrite() error {
	if tcp, ok := g.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Close closes the connection and stops counting it.
func (g *Guest) Close() error {
	if s := g.server; !g.closed.Swap(true) {
		s.mu.Lock()
		s.releaseAddrCount(&g.admission)
		s.admitted--
		s.mu.Unlock()
		s.guests.Add(-1)
		if s.cfg.Events.Closed != nil {
			s.cfg.Events.Closed(resp.ClientInfo{RemoteAddr: g.RemoteAddr().String()}, g.why)
		}
	}
	return g.Conn.Close()
}
