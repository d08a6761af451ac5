package faults_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// relay is a TCP proxy that throttles the connections from other nodes to one node.
type relay struct {
	to string

	perByte  time.Duration // limits the bandwidth of each connection; 0 for no limit
	trickles atomic.Bool   // if set, each connection delivers one byte a second to the node
}

// relayFor starts the proxy r on the bus address at which other nodes connect to n. It makes n
// listen on another port, to which r passes the connections on.
func relayFor(t *testing.T, n *harness.Node, r *relay) {
	t.Helper()
	n.BusPort = "27379"
	r.to = net.JoinHostPort(n.Host, n.BusPort)
	ln, err := net.Listen("tcp", n.Host+":17379")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			from, err := ln.Accept()
			if err != nil {
				return // the test has ended
			}
			go r.join(from)
		}
	}()
}

func (r *relay) join(from net.Conn) {
	to, err := net.Dial("tcp", r.to)
	if err != nil { // the node does not run
		from.Close()
		return
	}
	// A small buffer makes unread data back up at the sender. It also stalls TCP on
	// loopback, to about 34 kB/s, so a relay with a set bandwidth must not use it.
	if r.perByte == 0 {
		_ = from.(*net.TCPConn).SetReadBuffer(relayChunk)
	}
	go r.copyStream(to, from, nil)
	r.copyStream(from, to, &r.trickles)
}

const relayChunk = 4 << 10

// copyStream copies one direction until either side closes. Data in flight may then be lost.
func (r *relay) copyStream(from, to net.Conn, trickles *atomic.Bool) {
	parcels := make(chan []byte, 256)
	go func() {
		defer close(parcels)
		for {
			text := make([]byte, relayChunk)
			size, err := from.Read(text)
			if err != nil {
				return
			}
			parcels <- text[:size]
			if r.perByte > 0 {
				<-time.After(time.Duration(size) * r.perByte)
			}
		}
	}()
	for p := range parcels {
		var err error
		for trickles != nil && trickles.Load() && len(p) > 0 && err == nil {
			_, err = to.Write(p[:1])
			p = p[1:]
			<-time.After(time.Second)
		}
		if err == nil {
			_, err = to.Write(p)
		}
		if err != nil {
			from.Close() // stops the reading goroutine, which then ends this loop
		}
	}
	from.Close()
	to.Close()
}
