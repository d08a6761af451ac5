package server_test

import (
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/resp/server"
)

const tooMany = "-ERR max number of clients reached\r\n"

func TestMaxClients(t *testing.T) {
	f := start(t, func(c *server.Config) { c.MaxClients = 2 })
	first, second := f.dial(t), f.dial(t)
	first.roundTrip(ping, "+PONG\r\n")
	second.roundTrip(ping, "+PONG\r\n")
	third := f.dial(t)
	third.expect(tooMany)
	third.expectEnd()
	expectNext(t, f.refused, server.ReasonClients)
	first.roundTrip(ping, "+PONG\r\n")

	second.Close()
	expectNext(t, f.closed, server.ReasonPeer)
	f.dial(t).roundTrip(ping, "+PONG\r\n")
	if st := f.Stats(); st.Accepted != 3 || st.Refused != 1 || st.Clients != 2 {
		t.Errorf("stats %+v", st)
	}
}

// Connections of another protocol share both limits with Redis clients.
func TestGuests(t *testing.T) {
	f := start(t, func(c *server.Config) { c.MaxClients, c.MaxClientsPerAddr = 2, 1 })
	other := listen(t)
	defer other.Close()
	admit := func() (*peer, *server.Guest) {
		client, err := net.Dial("tcp", other.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		nc, err := other.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return newPeer(t, client), f.Admit(nc, "other", "full")
	}
	expectRefusal := func(why server.Reason) {
		t.Helper()
		client, guest := admit()
		if guest != nil {
			t.Fatalf("admitted, want %s", why)
		}
		client.expect("full")
		client.expectEnd()
		expectNext(t, f.refused, why)
	}
	_, first := admit()
	defer first.Close()
	expectRefusal(server.ReasonPerAddr)
	first.Authenticated()
	f.dial(t).roundTrip(ping, "+PONG\r\n")
	expectRefusal(server.ReasonClients)
	f.dial(t).expect(tooMany)
	if st := f.Stats(); st.Clients != 2 || st.Accepted != 2 || st.Refused != 3 {
		t.Errorf("stats %+v", st)
	}

	_, _ = first.Close(), first.Close() // the second call must not free another place
	expectNext(t, f.closed, "other")
	f.dial(t).roundTrip(ping, "+PONG\r\n")
	f.dial(t).expect(tooMany)
}

// A connection counts against MaxClientsPerAddr only until it authenticates.
func TestMaxClientsPerAddr(t *testing.T) {
	f := start(t, func(c *server.Config) {
		c.MaxClientsPerAddr = 1
		c.Handler.(*handler).password = true
	})
	first := f.dial(t)
	first.roundTrip(ping, "+PONG\r\n")
	refused := f.dial(t)
	refused.expect(tooMany)
	refused.expectEnd()
	expectNext(t, f.refused, server.ReasonPerAddr)

	first.roundTrip("AUTH\r\nPING\r\n", "+OK\r\n+PONG\r\n")
	// The server lowers the per-address count after sending AUTH's reply. Another round trip
	// ensures that it has done so.
	first.roundTrip(ping, "+PONG\r\n")
	second := f.dial(t)
	second.roundTrip(ping, "+PONG\r\n")
	first.Close()
	expectNext(t, f.closed, server.ReasonPeer)
	refused = f.dial(t)
	refused.expect(tooMany)
	second.Close()
	expectNext(t, f.closed, server.ReasonPeer)
	f.dial(t).roundTrip(ping, "+PONG\r\n")
}

// Closing one unauthenticated connection lets exactly one more connect from its address.
func TestMaxClientsPerAddrLeave(t *testing.T) {
	f := start(t, func(c *server.Config) {
		c.MaxClientsPerAddr = 2
		c.Handler.(*handler).password = true
	})
	first, second := f.dial(t), f.dial(t)
	first.roundTrip(ping, "+PONG\r\n")
	second.roundTrip(ping, "+PONG\r\n")
	first.Close()
	expectNext(t, f.closed, server.ReasonPeer)
	third := f.dial(t)
	third.roundTrip(ping, "+PONG\r\n")
	f.dial(t).expect(tooMany)
}

// MaxClientsPerAddr has no effect if the server requires no password.
func TestMaxClientsPerAddrOpen(t *testing.T) {
	f := start(t, func(c *server.Config) { c.MaxClientsPerAddr = 1 })
	for range 3 {
		f.dial(t).roundTrip(ping, "+PONG\r\n")
	}
}

// MaxClientsPerAddr counts an IPv6 /64 prefix as one address, and an IPv4-mapped address as its
// IPv4 address.
func TestAddresses(t *testing.T) {
	for _, row := range []struct {
		name, first, second string
		same                bool
	}{
		{"ports", "192.0.2.1:1", "192.0.2.1:2", true},
		{"IPv4", "192.0.2.1:1", "192.0.2.2:1", false},
		{"IPv4 in IPv6", "192.0.2.1:1", "[::ffff:192.0.2.1]:1", true},
		{"two IPv4 in IPv6", "[::ffff:192.0.2.2]:1", "[::ffff:192.0.2.1]:1", false},
		{"one host of IPv6", "[2001:db8::1]:1", "[2001:db8::ffff:1]:1", true},
		{"two hosts of IPv6", "[2001:db8:0:1::1]:1", "[2001:db8:0:2::1]:1", false},
		{"zones", "[fe80::1%eth0]:1", "[fe80::2%eth1]:1", true},
		{"not IP", "pipe", "pipe", true},
	} {
		t.Run(row.name, func(t *testing.T) {
			ln := newPipes()
			f := newFixture(t, func(c *server.Config) {
				c.MaxClientsPerAddr = 1
				c.Handler.(*handler).password = true
			})
			f.serve(t, ln)
			ln.dial(t, withRemoteAddr(row.first)).roundTrip(ping, "+PONG\r\n")
			second := ln.dial(t, withRemoteAddr(row.second))
			if row.same {
				second.expectEnd()
				expectNext(t, f.refused, server.ReasonPerAddr)
				return
			}
			second.roundTrip(ping, "+PONG\r\n")
		})
	}
}

// withRemoteAddr returns a wrapper that makes a connection report addr as its remote address.
func withRemoteAddr(addr string) func(net.Conn) net.Conn {
	return func(c net.Conn) net.Conn { return addressed{c, address(addr)} }
}

type addressed struct {
	net.Conn

	remote address
}

func (a addressed) RemoteAddr() net.Addr { return a.remote }

type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }

// failingListener returns an error from its first few Accept calls.
type failingListener struct {
	*pipes

	fails int
	times []time.Time // time of each Accept call
}

var errNoDescriptor = errors.New("too many open files")

func (l *failingListener) Accept() (net.Conn, error) {
	l.times = append(l.times, time.Now())
	if len(l.times) <= l.fails {
		return nil, errNoDescriptor
	}
	return l.pipes.Accept()
}

// Serve reports a failed accept and retries with exponential backoff.
func TestAcceptFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		ln := &failingListener{pipes: newPipes(), fails: 12}
		f.serve(t, ln)
		ln.dial(t).roundTrip(ping, "+PONG\r\n")
		for range ln.fails {
			expectNext(t, f.errs, errNoDescriptor)
		}
		synctest.Wait()
		want := 5 * time.Millisecond
		for i := range ln.fails {
			if pause := ln.times[i+1].Sub(ln.times[i]); pause != want {
				t.Errorf("pause %d: %s, want %s", i, pause, want)
			}
			want = min(2*want, time.Second)
		}
	})
}

// Shutdown does not wait for the backoff after a failed accept.
func TestShutdownBetweenAccepts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.serve(t, &failingListener{pipes: newPipes(), fails: 1 << 30})
		for range 12 {
			expectNext(t, f.errs, errNoDescriptor)
		}
		synctest.Wait()
		begin := time.Now()
		if err := f.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begin); took != 0 {
			t.Errorf("Shutdown took %s", took)
		}
	})
}

// New reports all configuration errors at once.
func TestValidate(t *testing.T) {
	_, err := server.New(server.Config{KeepAlive: -1, Tuning: server.Tuning{IdleTimeout: -1, MaxClientsPerAddr: -1}})
	if err == nil {
		t.Fatal("no error")
	}
	for _, part := range []string{
		"no handler", "no clock", "no Deadline function", "max args", "max bulk", "max inline", "max output", "max batch",
		"max multi", "max clients must", "max clients per address", "idle timeout", "command timeout", "write timeout",
		"handshake timeout", "keep-alive",
	} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q is not in: %v", part, err)
		}
	}
}

func TestValidateLeast(t *testing.T) {
	f := newFixture(t)
	cfg := f.cfg
	cfg.MaxClients, cfg.MaxClientsPerAddr, cfg.KeepAlive = 1, 0, 0
	cfg.CommandTimeout, cfg.WriteTimeout, cfg.HandshakeTimeout = 1, 1, 1
	if err := cfg.Validate(); err != nil {
		t.Error(err)
	}
	cfg.MaxClients, cfg.CommandTimeout, cfg.WriteTimeout, cfg.HandshakeTimeout = 0, 0, 0, 0
	if err := cfg.Validate(); err == nil || strings.Count(err.Error(), "\n") != 3 {
		t.Errorf("got %v, want four problems", err)
	}
}

// A panic in Handler.Open closes only the affected connection.
func TestPanicInOpen(t *testing.T) {
	f := start(t, func(c *server.Config) { c.Handler = &unopenable{Handler: c.Handler} })
	p := f.dial(t)
	p.expect("-ERR internal error\r\n")
	p.expectEnd()
	expectNext(t, f.closed, server.ReasonPanic)
	if peer := next(t, f.panics); peer.ID != 1 {
		t.Errorf("reported %+v", peer)
	}
	f.dial(t).roundTrip(ping, "+PONG\r\n")
}
