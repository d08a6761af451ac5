package server

import "errors"

// input is the result of a read into a session's buffer.
type input struct {
	n   int
	err error
}

// readAhead reads from the first ready connections before any of them is served, so that the handler
// can preload their keys together. It stops before a connection that is not parked, and after one that
// pipelines. It never blocks, and the connections stay claimed until the loop serves them.
//
// With a million keys and 50 busy connections that do not pipeline, it saves 9 % of the CPU time.
func (l *loop) readAhead() {
	l.inputs, l.served = l.inputs[:0], 0
	for _, p := range l.ready {
		c, isConn := p.(*conn)
		if !isConn || !c.state.CompareAndSwap(parked, busy) {
			break
		}
		l.inputs = append(l.inputs, c.readSocket())
		if len(l.ready) == 1 || !l.group.Add(c.session) {
			break
		}
	}
	l.group.Foresee()
}

// next removes the first ready connection. If that was a parked conn, it is now claimed, and in is its input.
func (l *loop) next() (p pollee, in input, claimed bool) {
	if l.served == len(l.inputs) {
		l.readAhead()
	}
	p, l.ready = l.ready[0], l.ready[1:]
	if claimed = l.served < len(l.inputs); claimed {
		in = l.inputs[l.served]
		l.served++
	}
	return p, in, claimed
}

// readSocket passes the input that has arrived to the session of a claimed connection.
func (c *conn) readSocket() input {
	buf := c.session.Buffer()
	n, err := c.socket.read(buf)
	if errors.Is(err, errWouldBlock) {
		err = nil
	}
	return c.received(buf, n, err)
}
