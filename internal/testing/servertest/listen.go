package servertest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// Listen listens on a loopback port that is reserved until the test ends, so the test can close the
// listener and use the port again. No outgoing connection gets the port, because it is below the
// ephemeral range.
func Listen(tb testing.TB) net.Listener {
	tb.Helper()
	if Network(tb) != nil { // it repeats no port
		return ListenOn(tb, "127.0.0.1:0")
	}
	const first, last = 30_100, 32_700
	for tries := 0; ; tries++ {
		ln, err := reserve(tb, fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(last-first)))
		if err == nil {
			return ln
		}
		if tries == 100 {
			tb.Fatal(err)
		}
	}
}

// ListenOn listens on an address of the test's network.
func ListenOn(tb testing.TB, addr string) net.Listener {
	tb.Helper()
	ln, err := SocketsOf(tb).Listen(tb.Context(), "tcp", addr)
	if err != nil {
		tb.Fatal(err)
	}
	return ln
}

// reserve listens on the TCP address addr, and holds the UDP port of the same number until the test
// ends. The UDP socket is a lock that also excludes the tests of other processes.
func reserve(tb testing.TB, addr string) (net.Listener, error) {
	tb.Helper()
	lock, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	tb.Cleanup(func() { lock.Close() })
	return net.Listen("tcp", addr)
}

// FreeAddr returns an unused address that is reserved until the test ends. See Listen.
func FreeAddr(tb testing.TB) string {
	tb.Helper()
	ln := Listen(tb)
	defer ln.Close()
	if tcp, ok := ln.(*net.TCPListener); ok {
		if err := stopListening(tcp); err != nil {
			tb.Fatal(err)
		}
	}
	return ln.Addr().String()
}
