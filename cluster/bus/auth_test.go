package bus

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
)

func fromSecret(tb testing.TB, cluster string) *Credentials {
	tb.Helper()
	c, err := FromSecretLists([]string{cluster}, nil)
	if err != nil {
		tb.Fatal(err)
	}
	return c
}

// forge returns a copy of from that claims the member role and does not verify its peer.
func forge(from *Credentials, change func(*tls.Config)) *Credentials {
	forged := &Credentials{role: RoleMember, client: from.client.Clone()}
	forged.client.VerifyConnection = nil
	if change != nil {
		change(forged.client)
	}
	return forged
}

func proto(names ...string) func(*tls.Config) {
	return func(c *tls.Config) { c.NextProtos = names }
}

// The TLS handshake fails for a dialer with the wrong key, ALPN protocol or TLS version.
func TestUntrustedPeers(t *testing.T) {
	tls12 := func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12 }
	for name, forged := range map[string]*Credentials{
		"another secret":                forge(fromSecret(t, "another cluster's secret"), nil),
		"the gateway secret":            forge(fromSecret(t, gatewaySecret), nil),
		"a gateway as member":           forge(fromGatewaySecret(t), proto(protoMember)),
		"a member as gateway":           forge(fromSecrets(t), proto(protoGateway)),
		"a member without ALPN":         forge(fromSecrets(t), proto()),
		"a member with the wrong ALPN":  forge(fromSecrets(t), proto("h2")),
		"a gateway with both protocols": forge(fromGatewaySecret(t), proto(protoMember, protoGateway)),
		"without a certificate":         forge(fromSecrets(t), func(c *tls.Config) { c.Certificates = nil }),
		"a member with TLS 1.2":         forge(fromSecrets(t), tls12),
		"a certificate from a CA":       forge(newAuthority(t).credentials(t, memberCert()), nil),
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startNode(t), newDialer(t, withCredentials(forged))
			a.listen(t, LaneRaft)
			if _, err := b.Dial(t.Context(), Target{Addr: a.addr}, LaneRaft); !errors.Is(err, ErrRefusedTLS) {
				t.Errorf("got %v, want %v", err, ErrRefusedTLS)
			}
			expectRefused(t, a, ReasonTLS)
		})
	}
}

// A gateway may open only LaneDecide and LaneSubscribe. Both sides enforce this.
func TestGateway(t *testing.T) {
	a := startNode(t)
	honest := newDialer(t, withCredentials(fromGatewaySecret(t)))
	forged := newDialer(t, withCredentials(forge(fromGatewaySecret(t), nil)))
	for _, lane := range lanes() {
		t.Run(lane.String(), func(t *testing.T) {
			l := a.listen(t, lane)
			if lane == LaneDecide || lane == LaneSubscribe {
				dialed, accepted := pair(t, honest, a, l)
				if got := accepted.Peer().Role; got != RoleGateway {
					t.Errorf("the peer is a %s", got)
				}
				exchange(t, dialed, accepted)
				exchange(t, accepted, dialed)
				return
			}
			to := Target{Addr: a.addr}
			_, err := honest.Dial(t.Context(), to, lane)
			expectReason(t, err, ReasonRole, false)
			_, err = forged.Dial(t.Context(), to, lane)
			expectReason(t, err, ReasonRole, true)
			expectRefused(t, a, ReasonRole)
		})
	}
	_, err := forged.Dial(t.Context(), Target{Addr: a.addr}, LaneSubscribe+1)
	expectReason(t, err, ReasonRole, false)
}

// A gateway cannot connect to a member that has no gateway secret or a different one. It cannot
// accept connections either.
func TestGatewaySecrets(t *testing.T) {
	reason := make(chan error, 1)
	a := startNode(t, withCredentials(fromSecret(t, clusterSecret)), func(c *Config) {
		c.Events.Refused = func(_ string, _ Reason, err error) { reason <- err }
	})
	g := newDialer(t, withCredentials(fromGatewaySecret(t)))
	if _, err := g.Dial(t.Context(), Target{Addr: a.addr}, LaneDecide); !errors.Is(err, ErrRefusedTLS) {
		t.Errorf("no gateways: got %v", err)
	}
	if err := next(t, reason); !errors.Is(err, ErrNoGateways) {
		t.Errorf("no gateways: the member reports %v", err)
	}
	foreign, err := FromSecretLists(nil, []string{"the secret of other gateways"})
	if err != nil {
		t.Fatal(err)
	}
	a, g = startNode(t), newDialer(t, withCredentials(foreign))
	if _, err := g.Dial(t.Context(), Target{Addr: a.addr}, LaneDecide); !errors.Is(err, ErrStranger) {
		t.Errorf("other gateways: got %v", err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Serve(ln); err == nil || errors.Is(err, ErrClosed) {
		t.Errorf("a gateway serves: %v", err)
	}
}

func TestSecrets(t *testing.T) {
	short, long := []string{"fifteen bytes.."}, []string{"sixteen bytes..."}
	for name, make := range map[string]func() (*Credentials, error){
		"no cluster secret":   func() (*Credentials, error) { return FromSecretLists([]string{""}, long) },
		"short":               func() (*Credentials, error) { return FromSecretLists(short, nil) },
		"short for gateways":  func() (*Credentials, error) { return FromSecretLists(long, short) },
		"the same for both":   func() (*Credentials, error) { return FromSecretLists(long, long) },
		"short, of a gateway": func() (*Credentials, error) { return FromSecretLists(nil, short) },
	} {
		if _, err := make(); err == nil {
			t.Errorf("%s: accepted", name)
		} else if strings.Contains(err.Error(), "bytes..") {
			t.Errorf("%s: the error contains the secret: %v", name, err)
		}
	}
}

// The node closes connections that do not speak TLS, and still accepts valid peers.
func TestGarbage(t *testing.T) {
	a, b := startNode(t), newDialer(t)
	l := a.listen(t, LaneRaft)
	for name, text := range map[string]string{
		"HTTP":    "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"RESP":    "*1\r\n$4\r\nPING\r\n",
		"zeros":   strings.Repeat("\x00", 100),
		"a hello": string(encode(t, &greeting{hello: Hello{Identity: identity(nodeB), Lane: LaneRaft}})),
	} {
		t.Run(name, func(t *testing.T) {
			c, err := net.Dial("tcp", a.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte(text)); err != nil {
				t.Fatal(err)
			}
			if got, _ := io.ReadAll(c); len(got) > 100 {
				t.Errorf("answered with %d bytes", len(got))
			}
			c.Close()
			expectRefused(t, a, ReasonTLS)
		})
	}
	dialed, accepted := pair(t, b, a, l)
	exchange(t, dialed, accepted)
}

// A peer that disconnects before it completes its greeting is reported with ReasonGone.
func TestDisconnectDuringHandshake(t *testing.T) {
	a := startNode(t)
	c, err := net.Dial("tcp", a.addr)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	expectRefused(t, a, ReasonGone)

	tlsConn := dialTLS(t, a, fromSecrets(t))
	// Send a truncated greeting: it announces 99 bytes, but only 2 follow.
	if _, err := tlsConn.Write([]byte{0, 99, 1, 1}); err != nil {
		t.Fatal(err)
	}
	tlsConn.Close()
	expectRefused(t, a, ReasonGone)
}

// dialTLS completes a TLS handshake with n but sends no greeting.
func dialTLS(t *testing.T, n *node, c *Credentials) *tls.Conn {
	t.Helper()
	tlsConn, err := tls.Dial("tcp", n.addr, c.client)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tlsConn.Close() })
	return tlsConn
}

// An authenticated peer that sends a bad greeting receives a refusal with the reason.
func TestBadGreeting(t *testing.T) {
	good := string(encode(t, &greeting{hello: Hello{Identity: identity(nodeB), Lane: LaneRaft}}))
	badLane := string(encode(t, &greeting{hello: Hello{Identity: identity(nodeB), Lane: 99}}))
	for name, test := range map[string]struct {
		greeting string
		want     Reason
	}{
		"garbage":         {"\xff\xff\xff\xff", ReasonGreeting},
		"another version": {strings.Replace(good, "\x01\x01", "\x09\x01", 1), ReasonVersion},
		"no such lane":    {badLane, ReasonLane},
	} {
		t.Run(name, func(t *testing.T) {
			a := startNode(t)
			a.listen(t, LaneRaft)
			tlsConn := dialTLS(t, a, fromSecrets(t))
			if _, err := tlsConn.Write([]byte(test.greeting)); err != nil {
				t.Fatal(err)
			}
			g, err := readGreeting(tlsConn)
			if err != nil || g.refusal == nil || g.refusal.Reason != test.want {
				t.Errorf("answered %+v, %v, want %s", g, err, test.want)
			}
			expectRefused(t, a, test.want)
		})
	}
}
