// Package accept holds the rules for incoming connections that the RESP server and the bus share.
//
// A change must pass the tests of resp/server and cluster/bus.
package accept

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/system"
)

// Loop passes each connection of ln to open. It returns nil if an accept fails after stopping has
// ended, and the error if ln was closed before that. Any other failure is passed to failed, which
// may be nil, and retried with a delay that grows from 5 ms to one second.
func Loop(stopping context.Context, ln net.Listener, open func(net.Conn), failed func(error)) error {
	const firstPause, longestPause = 5 * time.Millisecond, time.Second
	pause := firstPause
	for {
		conn, err := ln.Accept()
		switch {
		case err == nil:
			pause = firstPause
			open(conn)
			continue
		case stopping.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case failed != nil:
			failed(err)
		}
		if !background.Sleep(stopping, pause) {
			return nil
		}
		pause = min(2*pause, longestPause)
	}
}

// KeepAlive makes a TCP connection send probes after it was idle for the given time, to detect a
// peer that vanishes without closing. It does nothing for other connections, or if idle is 0.
func KeepAlive(conn net.Conn, idle time.Duration) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok || idle == 0 {
		return
	}
	const probes = 3
	// Ignore the error: enabling keep-alive may fail if the peer has already disconnected.
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: idle, Interval: idle / probes, Count: probes})
}

// Host returns the key for limits per host: the IPv4 address, or the /64 prefix of an IPv6 address,
// because one host can use a whole prefix. Any other address is its own key.
func Host(addr net.Addr) string {
	if ap, err := netip.ParseAddrPort(addr.String()); err == nil {
		return address.Key(ap.Addr().Unmap())
	}
	return addr.String()
}

// ErrLeftHandshake means that a TLS client has disconnected after the server had accepted its hello.
var ErrLeftHandshake = errors.New("the client left without finishing the handshake")

// HungUp reports whether err means that the peer has closed or reset the connection.
func HungUp(err error) bool {
	for _, end := range [...]error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, system.ErrConnReset, system.ErrBrokenPipe} {
		if errors.Is(err, end) {
			return true
		}
	}
	return false
}
