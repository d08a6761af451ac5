// Package polled describes how a connection of another protocol shares the event loops of the RESP server.
//
// The bus uses it for forwarded requests. One thread then reads a client's command, forwards it, reads the
// owner's reply and answers the client, and never has to wake another thread.
package polled

import (
	"io"
	"net"
	"time"
)

// Adopt moves a TCP connection to an event loop, and closes the net.Conn. It returns nil, and leaves the
// connection as it is, if no loop can serve it. The caller must call Serve on the result.
type Adopt func(net.Conn) Socket

// Socket is a connection on an event loop. Only Serve and Drain block.
type Socket interface {
	// Read may be called only by the function that Serve calls. If no input is left, it returns a temporary
	// net.Error, after which crypto/tls can read again.
	io.Reader
	// Write keeps the bytes for which the socket has no room, until Drain writes them.
	io.Writer
	// Close makes Serve return, and the other methods fail.
	io.Closer

	// Serve lets the loop call read whenever input has arrived. read must read until that fails, and return
	// the error. Serve returns the first error other than the lack of input, and has then closed the socket.
	Serve(read func() error) error
	// Backlogged reports whether Write has kept bytes.
	Backlogged() bool
	// Drain writes the bytes that Write has kept. It fails if the peer takes none of them for timeout.
	Drain(timeout time.Duration) error
	// Later reports whether the loop is awake. If so, it calls task after the connections that it is serving.
	Later(task func()) bool
}
