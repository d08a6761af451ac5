package bus

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Role markers. A certificate must carry exactly one of them, as an organizational unit (OU) or as
// a URI among its subject alternative names.
const (
	MarkMember  = "rlserver:member"
	markGateway = "rlserver:gateway"
)

// FromPEM creates credentials from a certificate, its key and the CA certificates, all in PEM.
//
// MarkMember or markGateway in a certificate determines the node's role. Certificates without a
// marker are refused, because the CA may also sign for other services. Chains are verified at the
// time that now returns. A listener's certificate must allow server authentication, and a dialer's
// must allow client authentication.
func FromPEM(certificate, key, authorities []byte, now func() time.Time) (*Credentials, error) {
	own, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("bus: load certificate and key: %w", err)
	}
	leaf, err := x509.ParseCertificate(own.Certificate[0])
	if err != nil {
		return nil, fmt.Errorf("bus: parse certificate: %w", err)
	}
	role, err := certificateRole(leaf)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authorities) {
		return nil, errors.New("bus: the CA bundle contains no certificate")
	}
	dialed := verifyChain(roots, now, x509.ExtKeyUsageServerAuth, RoleMember)
	c := &Credentials{role: role, client: tlsConfig(own, protoMember, dialed)}
	if role == RoleMember {
		c.verify = verifyChain(roots, now, x509.ExtKeyUsageClientAuth, RoleMember, RoleGateway)
		c.server = byProto(tlsConfig(own, protoMember, c.verify))
	}
	return c, nil
}

// certificateRole returns the role that cert is marked with. It fails if cert has no role or both.
func certificateRole(cert *x509.Certificate) (Role, error) {
	marks := slices.Clone(cert.Subject.OrganizationalUnit)
	for _, uri := range cert.URIs {
		marks = append(marks, uri.String())
	}
	member, gateway := slices.Contains(marks, MarkMember), slices.Contains(marks, markGateway)
	switch {
	case member && gateway:
		return 0, fmt.Errorf("bus: the certificate states both %s and %s", MarkMember, markGateway)
	case member:
		return RoleMember, nil
	case gateway:
		return RoleGateway, nil
	}
	return 0, fmt.Errorf("bus: the certificate states no role: it needs %s or %s as OU or as URI", MarkMember, markGateway)
}

// verifyChain returns a verifier that accepts a certificate if it chains to roots, allows the given
// key usage and has one of the given roles.
func verifyChain(roots *x509.CertPool, now func() time.Time, use x509.ExtKeyUsage, roles ...Role) verifyRole {
	return func(state tls.ConnectionState) (Role, error) {
		if state.NegotiatedProtocol != protoMember || len(state.PeerCertificates) == 0 {
			return 0, ErrStranger
		}
		intermediates := x509.NewCertPool()
		for _, cert := range state.PeerCertificates[1:] {
			intermediates.AddCert(cert)
		}
		leaf := state.PeerCertificates[0]
		_, err := leaf.Verify(x509.VerifyOptions{
			Roots:         roots,
			Intermediates: intermediates,
			CurrentTime:   now(),
			KeyUsages:     []x509.ExtKeyUsage{use},
		})
		if err != nil {
			return 0, fmt.Errorf("%w: %w", ErrStranger, err)
		}
		role, err := certificateRole(leaf)
		if err != nil || !slices.Contains(roles, role) {
			return 0, errors.Join(ErrStranger, err)
		}
		return role, nil
	}
}
