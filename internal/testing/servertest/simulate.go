package servertest

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest/memnet"
)

// networks maps each running simulated test to its *memnet.Network.
var networks sync.Map //nolint:gochecknoglobals // a testing.T has no room for values

// Simulate runs test in simulated time, which starts in the year 2000 and passes only while all of the
// test's goroutines wait. So a timeout costs no real time, and a busy machine causes none. The helpers
// that get the inner t use a network in memory, and tests/harness runs its nodes in this process.
//
// A goroutine that waits for a mutex, a real socket or a process stops the clock.
func Simulate(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		networks.Store(t, memnet.New())
		t.Cleanup(func() {
			// The clock stops with the test. Let the ends of closed connections arrive first.
			Network(t).Heal()
			<-time.After(Timeout)
			networks.Delete(t)
		})
		test(t)
	})
}

// Network returns the network of a simulated test, or nil if the test runs in real time.
func Network(tb testing.TB) *memnet.Network {
	tb.Helper()
	found, _ := networks.Load(tb)
	network, _ := found.(*memnet.Network)
	return network
}

// Sockets opens listeners and connections, as package net does.
type Sockets struct {
	Listen func(ctx context.Context, network, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
}

// SocketsOf returns the sockets of 127.0.0.1: in memory for a simulated test, and otherwise real ones.
func SocketsOf(tb testing.TB) Sockets {
	tb.Helper()
	if network := Network(tb); network != nil {
		host := network.Host("127.0.0.1")
		return Sockets{host.Listen, host.Dial}
	}
	return RealSockets()
}

// RealSockets returns the sockets of the operating system.
func RealSockets() Sockets {
	return Sockets{new(net.ListenConfig).Listen, (&net.Dialer{Timeout: Timeout}).DialContext}
}

// Boottime is the clock for the leases of simulated nodes, in nanoseconds.
func Boottime() int64 { return time.Now().UnixNano() }
