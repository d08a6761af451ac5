package system_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/system"
)

// A direct connection behaves like a plain one: when the socket is full or empty, at a deadline, and at its end.
func TestDirect(t *testing.T) {
	for name, wrap := range map[string]func(net.Conn) net.Conn{"plain": func(nc net.Conn) net.Conn { return nc }, "direct": system.Direct} {
		t.Run(name, func(t *testing.T) {
			dialed, accepted := connPair(t)
			a, b := wrap(dialed), wrap(accepted)
			sent := bytes.Repeat([]byte("0123456789a"), 2<<20) // more than the sockets hold
			done := make(chan error, 1)
			go func() {
				_, err := a.Write(sent)
				done <- errors.Join(err, a.Close())
			}()
			if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, sent) {
				t.Errorf("received %d of %d bytes: %v", len(got), len(sent), err)
			}
			if err := <-done; err != nil {
				t.Error(err)
			}
			if _, err := a.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
				t.Errorf("a read after Close: %v", err)
			}

			dialed, _ = connPair(t)
			a = wrap(dialed)
			if err := a.SetDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
				t.Fatal(err)
			}
			if n, err := a.Write(sent); n == len(sent) || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("a write that nobody reads: %d bytes, %v", n, err)
			}
			if _, err := a.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("a read without input: %v", err)
			}
		})
	}
}

func connPair(t *testing.T) (dialed, accepted net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if dialed, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	if accepted, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}
