package config

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// handshake runs a TLS handshake in memory, with ours as the client's configuration. It returns the
// server's certificate, or the errors of both sides.
func handshake(t *testing.T, server, ours *tls.Config) (*x509.Certificate, error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	theirs := make(chan error, 1)
	go func() {
		theirs <- tls.Server(b, server).Handshake()
		b.Close()
	}()
	conn := tls.Client(a, ours)
	if err := conn.Handshake(); err != nil {
		a.Close()
		return nil, errors.Join(err, <-theirs)
	}
	_, _ = conn.Read(make([]byte, 1)) // waits until the server has checked the client's certificate
	return conn.ConnectionState().PeerCertificates[0], <-theirs
}

func TestCertificatesReload(t *testing.T) {
	ca, other := servertest.NewAuthority(t, "CA"), servertest.NewAuthority(t, "another CA")
	f := ca.Files(t)
	certs, err := newListenerCert(f.Cert, f.Key, f.CA)
	if err != nil {
		t.Fatal(err)
	}
	cfg := &Config{certs: certs}
	ours := ca.ClientConfig(ca.Client(t))
	serial := func() string {
		t.Helper()
		cert, err := handshake(t, cfg.ServerTLS(), ours)
		if err != nil {
			t.Fatal(err)
		}
		return cert.SerialNumber.String()
	}
	reload := func(wantChanged bool, wantErr string) {
		t.Helper()
		changed, err := certs.Reload()
		if changed != wantChanged || (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
			t.Errorf("changed %v, %v; want %v, %s", changed, err, wantChanged, wantErr)
		}
	}
	first := serial()
	reload(false, "")

	cert, key := ca.Server(t)
	servertest.ReplaceFile(t, f.Cert, cert)
	reload(false, "private key does not match public key")
	if serial() != first {
		t.Error("half a pair is in use")
	}
	servertest.ReplaceFile(t, f.Key, key)
	reload(true, "")
	second := serial()
	if second == first {
		t.Error("the old pair is still in use")
	}
	reload(false, "")

	for name, content := range map[string]string{f.Cert: "nonsense", f.Key: "", f.CA: "nonsense"} {
		was, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		servertest.ReplaceFile(t, name, []byte(content))
		reload(false, filepath.Base(name))
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
		reload(false, "no such file")
		if serial() != second {
			t.Error("a broken file is in use: " + name)
		}
		servertest.ReplaceFile(t, name, was)
		reload(false, "")
	}

	servertest.ReplaceFile(t, f.CA, servertest.EncodePEM(other.Cert))
	reload(true, "")
	if _, err := handshake(t, cfg.ServerTLS(), ours); err == nil {
		t.Error("clients of the old CA are still accepted")
	}
	if _, err := handshake(t, cfg.ServerTLS(), servertest.ForceCertificate(ca.ClientConfig(), other.Client(t))); err != nil {
		t.Error("clients of the new CA are rejected: ", err)
	}
}
