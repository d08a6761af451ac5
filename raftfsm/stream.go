package raftfsm

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// raftStream is a Stream as Raft wants it.
type raftStream struct {
	Stream
	ctx context.Context // its end cancels dials and closes dialed connections
}

// Dial implements raft.StreamLayer.
func (s raftStream) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.dial(string(target), timeout)
	if err != nil {
		return nil, err
	}
	release := context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	return &outgoing{Conn: conn, timeout: timeout, release: release}, nil
}

// dial calls DialTimeout, but returns early if s.ctx ends.
func (s raftStream) dial(target string, timeout time.Duration) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	dialed := make(chan result)
	go func() {
		conn, err := s.DialTimeout(target, timeout)
		select {
		case dialed <- result{conn, err}:
		case <-s.ctx.Done():
			if err == nil {
				_ = conn.Close()
			}
		}
	}()
	select {
	case r := <-dialed:
		return r.conn, r.err
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// outgoing is a connection on which a long message has more time. Raft gives each the
// same, and would send one that takes longer again and again, and nothing behind it.
type outgoing struct {
	net.Conn

	timeout  time.Duration // for every perTimeout bytes
	deadline time.Time     // as Raft has set it, before it writes
	written  int64         // since
	release  func() bool   // detaches the connection from the stream's context
}

// Close implements net.Conn.
func (c *outgoing) Close() error {
	c.release()
	return c.Conn.Close()
}

// perTimeout is how many bytes a message may have for each time-out: with 2 s a quarter
// of a megabit a second is enough, as where two followers share a megabit.
const perTimeout = 64 << 10

// SetDeadline implements net.Conn.
func (c *outgoing) SetDeadline(t time.Time) error {
	c.deadline, c.written = t, 0
	return c.Conn.SetDeadline(t)
}

// Write implements net.Conn.
func (c *outgoing) Write(b []byte) (int, error) {
	before := c.written / perTimeout
	c.written += int64(len(b))
	if more := c.written / perTimeout; more > before && !c.deadline.IsZero() {
		if err := c.Conn.SetDeadline(c.deadline.Add(time.Duration(more) * c.timeout)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}
