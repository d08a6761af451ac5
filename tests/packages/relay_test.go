package packages_test

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
)

// relay passes connections on to a server.
type relay struct {
	addr  string
	older atomic.Bool // the server refuses the options that 0.3.0 lacks
}

func newRelay(t *testing.T, server string) *relay {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	r := &relay{addr: listener.Addr().String()}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go r.serve(conn, server)
		}
	}()
	return r
}

func (r *relay) serve(conn net.Conn, server string) {
	defer func() { _ = conn.Close() }()
	upstream, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	go func() {
		defer func() { _ = upstream.Close() }()
		misspell := strings.NewReplacer("WITHALGO", "WITHALG0", "ALIAS", "AL1AS")
		buffer := make([]byte, 1<<16)
		for n, err := conn.Read(buffer); err == nil; n, err = conn.Read(buffer) {
			commands := string(buffer[:n])
			if r.older.Load() {
				commands = misspell.Replace(commands)
			}
			_, _ = io.WriteString(upstream, commands) // after an error, the copy below ends too
		}
	}()
	_, _ = io.Copy(conn, upstream)
}
