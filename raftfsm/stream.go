package raftfsm

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// raftStream adapts a Stream to raft.StreamLayer.
type raftStream struct {
	Stream
	ctx context.Context // canceling ctx aborts dials and closes dialed connections
}

// Dial implements raft.StreamLayer. It opens a connection to target that extends its deadline for
// large messages and closes when s.ctx ends.
func (s raftStream) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	conn, err := s.Stream.Dial(ctx, string(target))
	if err != nil && s.ctx.Err() != nil {
		return nil, net.ErrClosed // which isRoutine knows
	}
	if err != nil {
		return nil, err
	}
	release := context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	return &scaledTimeoutConn{Conn: conn, timeout: timeout, release: release}, nil
}

// scaledTimeoutConn is a connection that extends its deadline for large messages. Raft gives every
// message the same timeout. On a slow link, it would resend a large entry forever and never send
// the following ones.
type scaledTimeoutConn struct {
	net.Conn

	timeout  time.Duration // extra time for every bytesPerTimeout bytes written
	deadline time.Time     // deadline that Raft set before writing the message
	written  int64         // bytes written since the last SetDeadline
	release  func() bool   // cancels the automatic Close at the end of raftStream.ctx
}

// Close implements net.Conn.
func (c *scaledTimeoutConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// bytesPerTimeout is the number of written bytes that extends a Raft message's deadline by one RPC
// timeout. With a 2 s timeout, a link needs about 0.25 Mbit/s to meet the deadline, so two
// followers can share 1 Mbit/s.
const bytesPerTimeout = 64 << 10

// SetDeadline implements net.Conn.
func (c *scaledTimeoutConn) SetDeadline(t time.Time) error {
	c.deadline, c.written = t, 0
	return c.Conn.SetDeadline(t)
}

// Write implements net.Conn.
func (c *scaledTimeoutConn) Write(b []byte) (int, error) {
	before := c.written / bytesPerTimeout
	c.written += int64(len(b))
	if more := c.written / bytesPerTimeout; more > before && !c.deadline.IsZero() {
		if err := c.Conn.SetDeadline(c.deadline.Add(time.Duration(more) * c.timeout)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}
