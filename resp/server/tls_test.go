package server_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/resp/server"
)

func TestTLS(t *testing.T) {
	f := newFixture(t)
	ln := listen(t)
	serverSide, clientSide := certificate(t)
	f.serve(t, tls.NewListener(ln, serverSide))
	f.addr = ln.Addr().String()

	p := f.dialTLS(t, clientSide)
	p.roundTrip(ping+"ECHO a\r\n", "+PONG\r\n$1\r\na\r\n")
	p.roundTrip("QUIT\r\n", "+OK\r\n")
	p.expectEnd()
	expectNext(t, f.closed, server.ReasonQuit)
}

// dialTLS connects to the test server and performs the TLS handshake.
func (f *fixture) dialTLS(t *testing.T, cfg *tls.Config) *peer {
	t.Helper()
	plain := f.dial(t)
	c := tls.Client(plain.Conn, cfg)
	if err := c.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return newPeer(t, c)
}

// withFakeTimeTLS runs test with a fake clock and a TLS server that allows two connections.
func withFakeTimeTLS(t *testing.T, test func(*testing.T, *fixture, *pipes, *tls.Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		serverSide, clientSide := certificate(t)
		f, ln := newFixture(t, func(c *server.Config) { c.MaxClients = 2 }), newPipes()
		f.serve(t, tls.NewListener(ln, serverSide))
		test(t, f, ln, clientSide)
	})
}

// startTLS performs the client's TLS handshake and returns the encrypted connection.
func (p *peer) startTLS(t *testing.T, cfg *tls.Config) *peer {
	t.Helper()
	c := tls.Client(p.Conn, cfg)
	if err := c.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return newPeer(t, c)
}

// A client that does not complete the TLS handshake is disconnected after HandshakeTimeout.
func TestHandshakeTimeout(t *testing.T) {
	withFakeTimeTLS(t, func(t *testing.T, f *fixture, ln *pipes, _ *tls.Config) {
		p := ln.dial(t)
		f.expectClosedAfter(t, p, time.Now(), 5*time.Second, 5*time.Second, server.ReasonHandshake)
	})
}

// A client that sends plain text to a TLS listener is told so, disconnected and reported.
func TestNoHandshake(t *testing.T) {
	type failure struct {
		addr string
		err  error
	}
	failed := make(chan failure, 1)
	f := newFixture(t, func(c *server.Config) {
		c.Events.Handshake = func(addr string, err error) { failed <- failure{addr, err} }
	})
	ln := listen(t)
	serverSide, _ := certificate(t)
	f.serve(t, tls.NewListener(ln, serverSide))
	f.addr = ln.Addr().String()
	p := f.dial(t)
	p.roundTrip(ping, "-NOAUTH this port expects TLS, but the caller speaks plain text\r\n")
	expectNext(t, f.closed, server.ReasonHandshake)
	got := next(t, failed)
	var noTLS tls.RecordHeaderError
	if got.addr != p.LocalAddr().String() || !errors.As(got.err, &noTLS) {
		t.Errorf("reported %v", got)
	}
}

// A refused TLS client is closed without a handshake or reply, so it cannot delay the accept loop.
func TestRefuseTLS(t *testing.T) {
	withFakeTimeTLS(t, func(t *testing.T, f *fixture, ln *pipes, clientSide *tls.Config) {
		first := ln.dial(t).startTLS(t, clientSide)
		second := ln.dial(t).startTLS(t, clientSide)
		begin := time.Now()
		refused := ln.dial(t)
		refused.expectEnd()
		expectNext(t, f.refused, server.ReasonClients)
		if took := time.Since(begin); took != 0 {
			t.Errorf("took %s", took)
		}
		first.roundTrip(ping, "+PONG\r\n")
		second.roundTrip(ping, "+PONG\r\n")
	})
}

// A read deadline that expires in the middle of a TLS record does not break the connection.
func TestTLSDeadlineInsideRecord(t *testing.T) {
	withFakeTimeTLS(t, func(t *testing.T, _ *fixture, ln *pipes, clientSide *tls.Config) {
		h := &pausingConn{Conn: ln.dial(t).Conn}
		p := newPeer(t, h).startTLS(t, clientSide)
		h.pause = 3 * time.Second
		for range 5 {
			p.roundTrip("BIG 4000\r\n", "$4000\r\n")
			if _, err := p.r.Discard(4002); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// Lettuce ignores the end of TLS, and would send its commands in vain for as long as the server lingers.
func TestDismissEndsTCPBelowTLS(t *testing.T) {
	withFakeTimeTLS(t, func(t *testing.T, f *fixture, ln *pipes, clientSide *tls.Config) {
		tcp := &halfClosing{}
		p := ln.dial(t, func(c net.Conn) net.Conn { tcp.Conn = c; return tcp }).startTLS(t, clientSide)
		p.roundTrip(ping, "+PONG\r\n")
		f.Dismiss()
		p.expectEnd()
		synctest.Wait()
		if !tcp.ended {
			t.Error("the sending side of TCP is still open")
		}
	})
}

type halfClosing struct {
	net.Conn

	ended bool
}

func (h *halfClosing) CloseWrite() error {
	h.ended = true
	return nil
}

// pausingConn pauses in the middle of each write.
type pausingConn struct {
	net.Conn

	pause time.Duration
}

func (h *pausingConn) Write(b []byte) (int, error) {
	n, err := h.Conn.Write(b[:len(b)/2])
	if err != nil {
		return n, err
	}
	<-time.After(h.pause)
	m, err := h.Conn.Write(b[n:])
	return n + m, err
}

// Kill closes a TLS connection at once, without blocking on the close notification to a client that
// does not read.
func TestKillTLS(t *testing.T) {
	withFakeTimeTLS(t, func(t *testing.T, f *fixture, ln *pipes, clientSide *tls.Config) {
		idle, notReading := ln.dial(t).startTLS(t, clientSide), ln.dial(t).startTLS(t, clientSide)
		idle.roundTrip(ping, "+PONG\r\n")
		notReading.send(ping)
		synctest.Wait()
		begin := time.Now()
		if n := f.Kill(func(resp.ClientInfo) bool { return true }); n != 2 {
			t.Errorf("killed %d", n)
		}
		expectNext(t, f.closed, server.ReasonKilled)
		expectNext(t, f.closed, server.ReasonKilled)
		if took := time.Since(begin); took != 0 {
			t.Errorf("took %s", took)
		}
	})
}

// certificate returns TLS configurations for a server with a self-signed certificate and for a
// client that trusts it.
func certificate(t *testing.T) (serverSide, clientSide *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		DNSNames:     []string{"server.test"},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().Add(24 * time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	serverSide = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	clientSide = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, ServerName: "server.test"}
	return serverSide, clientSide
}
