package bus

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net/url"
	"testing"
	"time"
)

// authority is a certificate authority for tests.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pem  []byte
}

func newAuthority(tb testing.TB) *authority {
	tb.Helper()
	a := &authority{}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "authority"},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	a.pem, a.key = sign(tb, template, nil)
	block, _ := pem.Decode(a.pem)
	var err error
	if a.cert, err = x509.ParseCertificate(block.Bytes); err != nil {
		tb.Fatal(err)
	}
	return a
}

// sign returns a PEM certificate and its key. The certificate is self-signed if parent is nil. It
// expires in one hour unless template sets NotAfter.
func sign(tb testing.TB, template *x509.Certificate, parent *authority) ([]byte, *ecdsa.PrivateKey) {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	template.SerialNumber = big.NewInt(1)
	if template.NotAfter.IsZero() {
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	}
	issuer, signer := template, key
	if parent != nil {
		issuer, signer = parent.cert, parent.key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, &key.PublicKey, signer)
	if err != nil {
		tb.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), key
}

// issue returns a certificate signed by the authority and its key, both in PEM.
func (a *authority) issue(tb testing.TB, template *x509.Certificate) (cert, key []byte) {
	tb.Helper()
	cert, private := sign(tb, template, a)
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		tb.Fatal(err)
	}
	return cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func (a *authority) pair(tb testing.TB, template *x509.Certificate) tls.Certificate {
	tb.Helper()
	pair, err := tls.X509KeyPair(a.issue(tb, template))
	if err != nil {
		tb.Fatal(err)
	}
	return pair
}

func (a *authority) credentials(tb testing.TB, template *x509.Certificate) *Credentials {
	tb.Helper()
	cert, key := a.issue(tb, template)
	c, err := FromPEM(cert, key, a.pem, time.Now)
	if err != nil {
		tb.Fatal(err)
	}
	return c
}

// certTemplate returns a template for a node certificate with the given organizational units.
func certTemplate(ou ...string) *x509.Certificate {
	return &x509.Certificate{
		Subject:     pkix.Name{CommonName: "node", OrganizationalUnit: ou},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
}

func memberCert() *x509.Certificate { return certTemplate("ops", MarkMember) }

func byURI(mark string) *x509.Certificate {
	cert := certTemplate()
	cert.URIs = []*url.URL{{Scheme: "https", Host: "example.com"}, {Scheme: "rlserver", Opaque: mark[len("rlserver:"):]}}
	return cert
}

func TestCertificates(t *testing.T) {
	ca := newAuthority(t)
	for name, test := range map[string]struct {
		cert *x509.Certificate
		lane Lane
		role Role
	}{
		"member by OU":   {memberCert(), LaneRaft, RoleMember},
		"member by URI":  {byURI(MarkMember), LaneRaft, RoleMember},
		"gateway by OU":  {certTemplate(markGateway), LaneDecide, RoleGateway},
		"gateway by URI": {byURI(markGateway), LaneSubscribe, RoleGateway},
	} {
		t.Run(name, func(t *testing.T) {
			a := startNode(t, withCredentials(ca.credentials(t, memberCert())))
			b := newDialer(t, withCredentials(ca.credentials(t, test.cert)))
			dialed, accepted := pair(t, b, a, a.listen(t, test.lane))
			if got := accepted.Peer().Role; got != test.role {
				t.Errorf("the peer is a %s", got)
			}
			exchange(t, dialed, accepted)
			exchange(t, accepted, dialed)
		})
	}
}

// A certificate is refused if its role, issuer, validity period or key usage is wrong.
func TestCertificatesRefused(t *testing.T) {
	ca := newAuthority(t)
	expired, clientOnly, serverOnly := memberCert(), memberCert(), memberCert()
	expired.NotBefore, expired.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	clientOnly.ExtKeyUsage = clientOnly.ExtKeyUsage[1:]
	serverOnly.ExtKeyUsage = serverOnly.ExtKeyUsage[:1]

	for name, test := range map[string]struct {
		shows   tls.Certificate
		dials   bool // the certificate is valid for a dialer
		listens bool // the certificate is valid for a listener
	}{
		"no role":           {shows: ca.pair(t, certTemplate("ops"))},
		"both roles":        {shows: ca.pair(t, certTemplate(MarkMember, markGateway))},
		"another authority": {shows: newAuthority(t).pair(t, memberCert())},
		"expired":           {shows: ca.pair(t, expired)},
		"a derived key":     {shows: fromSecrets(t).client.Certificates[0]},
		"for servers only":  {shows: ca.pair(t, serverOnly), listens: true},
		"for clients only":  {shows: ca.pair(t, clientOnly), dials: true},
	} {
		t.Run(name, func(t *testing.T) {
			own := ca.credentials(t, memberCert())
			forged := forge(own, func(c *tls.Config) { c.Certificates = []tls.Certificate{test.shows} })
			forged.server, forged.verify = byProto(forged.client), own.verify
			a, b := startNode(t, withCredentials(own)), startNode(t, withCredentials(forged))
			_, err := b.Dial(t.Context(), Target{Addr: a.addr}, LaneRaft)
			if test.dials {
				expectReason(t, err, ReasonUnserved, true)
			} else {
				if !errors.Is(err, ErrRefusedTLS) {
					t.Errorf("as dialer: got %v, want %v", err, ErrRefusedTLS)
				}
				expectRefused(t, a, ReasonTLS)
			}
			_, err = a.Dial(t.Context(), Target{Addr: b.addr}, LaneRaft)
			if test.listens {
				expectReason(t, err, ReasonUnserved, true)
			} else if !errors.Is(err, ErrStranger) {
				t.Errorf("as listener: got %v, want %v", err, ErrStranger)
			}
		})
	}
}

// A dialer refuses a listener that presents a gateway certificate.
func TestGatewayListens(t *testing.T) {
	ca := newAuthority(t)
	gateway := ca.credentials(t, certTemplate(markGateway))
	gateway.server, gateway.verify = byProto(gateway.client), verifyKeys(nil, "", 0)
	a, b := startNode(t, withCredentials(gateway)), newDialer(t, withCredentials(ca.credentials(t, memberCert())))
	if _, err := b.Dial(t.Context(), Target{Addr: a.addr}, LaneDecide); !errors.Is(err, ErrStranger) {
		t.Errorf("got %v, want %v", err, ErrStranger)
	}
}

// Certificate expiry is checked against the clock passed to FromPEM.
func TestCertificateClock(t *testing.T) {
	ca := newAuthority(t)
	cert, key := ca.issue(t, memberCert())
	later, err := FromPEM(cert, key, ca.pem, func() time.Time { return time.Now().Add(2 * time.Hour) })
	if err != nil {
		t.Fatal(err)
	}
	a, b := startNode(t, withCredentials(later)), startNode(t, withCredentials(ca.credentials(t, memberCert())))
	if _, err := b.Dial(t.Context(), Target{Addr: a.addr}, LaneRaft); !errors.Is(err, ErrRefusedTLS) {
		t.Errorf("expired dialer certificate: got %v, want %v", err, ErrRefusedTLS)
	}
	if _, err := a.Dial(t.Context(), Target{Addr: b.addr}, LaneRaft); !errors.Is(err, ErrStranger) {
		t.Errorf("expired listener certificate: got %v, want %v", err, ErrStranger)
	}
}

func TestFromPEM(t *testing.T) {
	ca := newAuthority(t)
	cert, key := ca.issue(t, memberCert())
	plain, plainKey := ca.issue(t, certTemplate("ops"))
	both, bothKey := ca.issue(t, certTemplate(MarkMember, markGateway))
	for name, pems := range map[string][3][]byte{
		"no certificate":     {nil, key, ca.pem},
		"another key":        {cert, plainKey, ca.pem},
		"no authority":       {cert, key, nil},
		"a key as authority": {cert, key, key},
		"without a role":     {plain, plainKey, ca.pem},
		"with both roles":    {both, bothKey, ca.pem},
	} {
		if _, err := FromPEM(pems[0], pems[1], pems[2], time.Now); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if _, err := FromPEM(cert, key, ca.pem, time.Now); err != nil {
		t.Error(err)
	}
}
