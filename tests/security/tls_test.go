package security_test

import (
	"crypto/tls"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/resp/server"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestTLSVersionAndResumption checks that the server requires TLS 1.2 or later. The server must not
// resume sessions that needed a client certificate, because the authority that signed the
// certificate may have been replaced since.
func TestTLSVersionAndResumption(t *testing.T) {
	ca := servertest.NewAuthority(t, "CA")
	f := ca.Files(t)
	for _, mutual := range []bool{false, true} {
		s := harness.StartServer(t, f.Flags(mutual)...)
		for version, want := range map[uint16]bool{tls.VersionTLS10: false, tls.VersionTLS11: false, tls.VersionTLS12: true, tls.VersionTLS13: true} {
			ours := ca.ClientConfig(ca.Client(t))
			ours.MinVersion, ours.MaxVersion = version, version
			ours.ClientSessionCache = tls.NewLRUClientSessionCache(1)
			for range 2 {
				c, err := harness.TryDial(t, s.TLSAddr, ours)
				if (err == nil) != want {
					t.Fatalf("%s: %v", tls.VersionName(version), err)
				}
				if err != nil {
					continue
				}
				c.Expect(t, "PING", "+PONG")
				if c.Conn.(*tls.Conn).ConnectionState().DidResume && mutual {
					t.Errorf("%s: resumed", tls.VersionName(version))
				}
				c.Close()
			}
		}
	}
}

// TestCertificateSwappedUnderLoad replaces the server's certificate and key files under load. New
// connections must get the new certificate, no request may fail, and open connections must survive.
func TestCertificateSwappedUnderLoad(t *testing.T) {
	ca := servertest.NewAuthority(t, "CA")
	f := ca.Files(t)
	s := harness.StartServer(t, f.Flags(true)...)
	ours := ca.ClientConfig(ca.Client(t))
	stays := harness.Dial(t, s.TLSAddr, ours)
	stays.Expect(t, "PING", "+PONG")

	const workers = 4
	var (
		load     sync.WaitGroup
		over     = make(chan struct{})
		requests atomic.Int64
		shown    sync.Map // serial numbers of the server certificates that clients have seen
	)
	for range workers {
		load.Go(func() {
			for {
				select {
				case <-over:
					return
				default:
				}
				c, err := harness.TryDial(t, s.TLSAddr, ours)
				if err != nil {
					t.Error(err)
					return
				}
				shown.Store(c.Conn.(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.String(), true)
				for range 3 {
					if reply, err := c.Try("RL.ALLOW k 1000000 1h"); err != nil || !strings.HasPrefix(reply, "[:1 ") {
						t.Errorf("%s, %v", reply, err)
					}
					requests.Add(1)
				}
				c.Close()
			}
		})
	}
	certificates := func() (seen int) {
		shown.Range(func(any, any) bool { seen++; return true })
		return seen
	}
	const swaps = 3
	for i := range swaps {
		before := certificates()
		cert, key := ca.Server(t)
		servertest.ReplaceFile(t, f.Cert, cert)
		s.Signal(t, syscall.SIGHUP) // this reload must fail: the certificate is new, but the key is old
		s.ExpectLog(t, "cannot reload the certificates; keeping the old ones")
		servertest.ReplaceFile(t, f.Key, key)
		if i > 0 { // the first change must be detected without a signal
			s.Signal(t, syscall.SIGHUP)
		}
		s.ExpectLog(t, "certificates reloaded")
		// Wait until a client has seen the new certificate.
		deadline, tick := time.After(10*time.Second), time.NewTicker(time.Millisecond)
		for certificates() == before && !t.Failed() {
			select {
			case <-tick.C:
			case <-deadline:
				t.Error("no client received the new certificate")
			}
		}
		tick.Stop()
	}
	close(over)
	load.Wait()
	stays.Expect(t, "RL.ALLOW k 1000000 1h", "[:1 ")
	seen := certificates()
	if seen < swaps || requests.Load() == 0 {
		t.Errorf("%d certificates were seen in %d requests", seen, requests.Load())
	}
	t.Logf("%d requests, %d certificates", requests.Load(), seen)
}

// TestHandshakeTimeout checks that the server closes a connection that does not complete its TLS
// handshake within --handshake-timeout, and logs the failure.
func TestHandshakeTimeout(t *testing.T) {
	ca := servertest.NewAuthority(t, "CA")
	s := harness.StartServer(t, append(ca.Files(t).Flags(false), "--handshake-timeout", "100ms")...)
	for _, sent := range []string{"", "\x16\x03\x01", "*1\r\n$4\r\nPING\r\n"} {
		begin := time.Now()
		c := harness.Dial(t, s.TLSAddr, nil)
		if _, err := c.Write([]byte(sent)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Reader.ReadString(0); err == nil {
			t.Errorf("after %q it is still open", sent)
		} else if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after %q it is still open", sent)
		}
		if took := time.Since(begin); took >= server.DefaultConfig().HandshakeTimeout {
			t.Errorf("after %q it took %s", sent, took)
		}
		s.ExpectLog(t, "TLS handshake failed")
	}
	harness.Dial(t, s.TLSAddr, ca.ClientConfig()).Expect(t, "PING", "+PONG")
}

// TestAdminTLS checks that with --admin-tls, the admin HTTP server uses the TLS settings of the
// Redis listener. With --tls-ca, it must reject clients without a certificate, as well as plain
// HTTP.
func TestAdminTLS(t *testing.T) {
	ca := servertest.NewAuthority(t, "CA")
	f := ca.Files(t)
	s := harness.StartServer(t, append(f.Flags(true), "--admin-tls")...)
	for _, test := range []struct {
		name   string
		config *tls.Config
		want   bool
	}{
		{"certificate", ca.ClientConfig(ca.Client(t)), true},
		{"no certificate", ca.ClientConfig(), false},
		{"plain", nil, false},
	} {
		c, err := harness.TryDial(t, s.AdminAddr, test.config)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write([]byte("GET /healthz HTTP/1.0\r\nHost: localhost\r\n\r\n")); err != nil {
			t.Fatal(err)
		}
		status, err := c.Reader.ReadString('\n')
		if got := err == nil && strings.Contains(status, " 200 "); got != test.want {
			t.Errorf("%s: %q, %v", test.name, status, err)
		}
	}
}
