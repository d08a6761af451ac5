package server

// A connection on an event loop needs no goroutine while it waits for deferred replies, such as
// those of another node. It is suspended instead, and the loop resumes it when the replies are
// ready. Handing the loop to another goroutine would wake two threads for every forwarded pipeline.

// Values of conn.suspension. A suspended or resumable connection stays busy (see conn.state).
const (
	notSuspended = iota
	suspended    // the deferred replies are not ready
	resumable    // the event loop resumes the connection when the poller next reports it
)

// reasonSuspend is no reason to close a connection. It makes parkOrEnd suspend the connection.
const reasonSuspend Reason = "suspend"

// maySuspend reports, after resp.StatusWait, whether the connection should wait without a goroutine.
func (c *conn) maySuspend() bool { return c.loop != nil && c.session.Barrier() && !c.woken.Load() }

// suspend leaves the connection to its event loop. The caller must stop serving it.
func (c *conn) suspend() {
	c.suspension.Store(suspended)
	if c.woken.Load() { // wakeUp may have run before the Store
		c.requestResume()
	}
}

// requestResume makes the event loop resume the connection, if it is suspended.
func (c *conn) requestResume() {
	if c.suspension.CompareAndSwap(suspended, resumable) {
		c.socket.report()
	}
}

// resume sends the deferred replies, and runs the commands behind them. It returns as process does.
func (c *conn) resume() Reason {
	// await blocks only if wakeUp has not sent yet, or if a late requestResume was meant for the previous batch.
	if reason := c.await(); reason != "" {
		return reason
	}
	return c.process()
}
