package servertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"path/filepath"
	"testing"
	"time"
)

// ForceCertificate makes a TLS client with this config present cert, even if no authority that the
// server accepts has signed it. By default, Go would send no certificate then. It returns config.
func ForceCertificate(config *tls.Config, cert tls.Certificate) *tls.Config {
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	return config
}

// Authority is a certificate authority (CA) that signs TLS certificates for tests.
type Authority struct {
	Cert *x509.Certificate
	Key  *ecdsa.PrivateKey
}

// NewAuthority creates a self-signed authority.
func NewAuthority(t *testing.T, name string) *Authority {
	t.Helper()
	a := &Authority{}
	a.Cert, a.Key = a.sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
	return a
}

// sign creates a key and a certificate from template. The certificate is self-signed if the
// authority has no certificate yet.
func (a *Authority) sign(t *testing.T, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, big.NewInt(1<<62)); err != nil {
		t.Fatal(err)
	}
	if template.NotAfter.IsZero() {
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	}
	parent, signer := a.Cert, a.Key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert, key
}

// Server returns a PEM certificate and key for 127.0.0.1 and localhost.
func (a *Authority) Server(t *testing.T) (cert, key []byte) {
	t.Helper()
	return KeyPair(t, a, &x509.Certificate{
		Subject: pkix.Name{CommonName: "server"}, DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
}

// Client returns a client certificate.
func (a *Authority) Client(t *testing.T) tls.Certificate {
	t.Helper()
	cert, key := KeyPair(t, a, &x509.Certificate{
		Subject:  pkix.Name{CommonName: "client"},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	both, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return both
}

// KeyPair creates a new key and a certificate from template, signed by a. It returns both as PEM.
func KeyPair(t *testing.T, a *Authority, template *x509.Certificate) (cert, key []byte) {
	t.Helper()
	signed, private := a.sign(t, template)
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return EncodePEM(signed), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// EncodePEM returns a certificate as PEM.
func EncodePEM(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}

// ClientConfig returns a TLS client configuration for localhost that trusts only this authority, and
// presents the client certificates in own.
func (a *Authority) ClientConfig(own ...tls.Certificate) *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(a.Cert)
	return &tls.Config{RootCAs: roots, ServerName: "localhost", Certificates: own}
}

// TLSFiles holds the paths for --tls-cert, --tls-key and --tls-ca.
type TLSFiles struct{ Cert, Key, CA string }

// Files writes a new server certificate, its key and the authority's certificate to a temporary
// directory, and returns their paths.
func (a *Authority) Files(t *testing.T) TLSFiles {
	t.Helper()
	dir := t.TempDir()
	f := TLSFiles{filepath.Join(dir, "server.crt"), filepath.Join(dir, "server.key"), filepath.Join(dir, "ca.crt")}
	cert, key := a.Server(t)
	ReplaceFile(t, f.Cert, cert)
	ReplaceFile(t, f.Key, key)
	ReplaceFile(t, f.CA, EncodePEM(a.Cert))
	return f
}

// Flags returns the flags that make rlserver serve TLS with these files on a free port. If mutual is
// true, the server requires client certificates.
func (f TLSFiles) Flags(mutual bool) []string {
	flags := []string{"--tls-addr", "127.0.0.1:0", "--tls-cert", f.Cert, "--tls-key", f.Key}
	if mutual {
		flags = append(flags, "--tls-ca", f.CA)
	}
	return flags
}
