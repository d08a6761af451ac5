package bus

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// Errors of the TLS handshake. The reason is not sent to the refused peer.
var (
	// ErrStranger means that the peer is not trusted: it has a different secret, or its certificate
	// is invalid or has no suitable role.
	ErrStranger = errors.New("bus: the peer has another cluster secret, or a certificate without a role")
	// ErrRefusedTLS means that the peer aborted the handshake because it does not trust this node.
	ErrRefusedTLS = errors.New("bus: the peer does not accept this node's secret or certificate")
	// ErrNoGateways means that a gateway with a secret connected to a member that has no gateway
	// secret.
	ErrNoGateways = errors.New("bus: a gateway tried to connect, but this node has no --gateway-secret-file")
)

// ALPN protocol names. The dialer's choice determines which key the listener presents. A peer that
// offers neither name is refused.
const (
	protoMember  = "rlserver-bus"
	protoGateway = "rlserver-gateway"
)

// Credentials hold a node's key and its rules for verifying peers. They are immutable and safe for
// concurrent use.
type Credentials struct {
	role   Role
	server *tls.Config // nil for a gateway, which accepts no connections
	client *tls.Config
	verify verifyRole // verifies the peers of incoming connections

	// peerKeys has a peer's public key for each accepted secret, that in use first. It is nil with certificates.
	peerKeys map[Role][]string
}

// Role returns the role that these credentials prove to peers.
func (c *Credentials) Role() Role { return c.role }

// verifyRole checks a peer's certificate and returns the peer's role, or ErrStranger.
type verifyRole func(tls.ConnectionState) (Role, error)

// tlsConfig returns the TLS settings for either side of a connection. verify is the only check of
// the peer's certificate. Session resumption is disabled.
func tlsConfig(own tls.Certificate, proto string, verify verifyRole) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{own},
		NextProtos:   []string{proto},
		ClientAuth:   tls.RequireAnyClientCert,
		// Host names prove nothing between nodes. VerifyConnection replaces the standard check: it
		// verifies the pinned key, or the certificate chain and the role.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			_, err := verify(state)
			return err
		},
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
	}
}

// verifyKeys returns a verifier that assigns role to a peer with one of the given public keys and the ALPN protocol.
func verifyKeys(keys []string, proto string, role Role) verifyRole {
	return func(state tls.ConnectionState) (Role, error) {
		theirs := ed25519.PublicKey(peerKey(state))
		equal := func(key string) bool { return theirs.Equal(ed25519.PublicKey(key)) } // in constant time
		if state.NegotiatedProtocol != proto || !slices.ContainsFunc(keys, equal) {
			return 0, ErrStranger
		}
		return role, nil
	}
}

// peerKey returns the bytes of the peer's Ed25519 key, or "" if it has none.
func peerKey(state tls.ConnectionState) string {
	if len(state.PeerCertificates) == 0 {
		return ""
	}
	key, _ := state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return string(key)
}

// byProto returns a server configuration that selects the first of configs whose ALPN protocol the
// dialer offers.
func byProto(configs ...*tls.Config) *tls.Config {
	first := configs[0].Clone()
	first.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		for _, c := range configs {
			if slices.Contains(hello.SupportedProtos, c.NextProtos[0]) {
				return c, nil
			}
		}
		if slices.Contains(hello.SupportedProtos, protoGateway) {
			return nil, ErrNoGateways
		}
		return nil, ErrStranger
	}
	return first
}

// minSecret is the minimum length of a secret, in bytes. A secret must be random: anyone who
// connects sees the public key derived from it and can test guesses offline.
const minSecret = 16

// HKDF labels for deriving keys from secrets. If a label changes, nodes no longer accept each
// other. Gateway connections use separate keys, one per direction, so a gateway cannot pose as a
// member to a member.
const (
	keyMember          = "rlserver bus 1 member"
	keyGateway         = "rlserver bus 1 gateway"
	keyMemberToGateway = "rlserver bus 1 member to gateway"
)

// FromSecretLists creates the credentials of a member. They accept peers with a cluster secret as members, and
// peers with a gateway secret as gateways. If cluster is empty, it creates those of a gateway, which can only dial.
// A holder of a gateway secret can pose as a member to other gateways, but not to members.
//
// The node shows the first secret of each list, and accepts peers that show any. No secret may be in both lists,
// or shorter than minSecret.
func FromSecretLists(cluster, gateway []string) (*Credentials, error) {
	if len(cluster) == 0 {
		own, keys, err := deriveKeys("gateway", gateway, keyGateway, keyMemberToGateway)
		if err != nil {
			return nil, err
		}
		return &Credentials{
			role:     RoleGateway,
			client:   tlsConfig(own, protoGateway, verifyKeys(keys, protoGateway, RoleMember)),
			peerKeys: map[Role][]string{RoleMember: keys},
		}, nil
	}
	own, keys, err := deriveKeys("cluster", cluster, keyMember, keyMember)
	if err != nil {
		return nil, err
	}
	member := verifyKeys(keys, protoMember, RoleMember)
	c := &Credentials{
		role:     RoleMember,
		server:   tlsConfig(own, protoMember, member),
		client:   tlsConfig(own, protoMember, member),
		verify:   member,
		peerKeys: map[Role][]string{RoleMember: keys},
	}
	if len(gateway) == 0 {
		c.server = byProto(c.server)
		return c, nil
	}
	if slices.ContainsFunc(gateway, func(secret string) bool { return slices.Contains(cluster, secret) }) {
		return nil, errors.New("bus: the gateway secret must differ from the cluster secret; otherwise a gateway could act as a member")
	}
	gatewayCert, keys, err := deriveKeys("gateway", gateway, keyMemberToGateway, keyGateway)
	if err != nil {
		return nil, err
	}
	verifyGateway := verifyKeys(keys, protoGateway, RoleGateway)
	c.server = byProto(c.server, tlsConfig(gatewayCert, protoGateway, verifyGateway))
	c.verify = func(state tls.ConnectionState) (Role, error) {
		if state.NegotiatedProtocol == protoGateway {
			return verifyGateway(state)
		}
		return member(state)
	}
	c.peerKeys[RoleGateway] = keys
	return c, nil
}

// deriveKeys returns this node's certificate for the first secret, and the peer's public key for each secret.
func deriveKeys(name string, secrets []string, ownPurpose, peerPurpose string) (own tls.Certificate, keys []string, err error) {
	if len(secrets) == 0 {
		return own, nil, errors.New("bus: no secret")
	}
	for _, secret := range secrets {
		if len(secret) < minSecret {
			return own, nil, fmt.Errorf("bus: the %s secret must have at least %d bytes, got %d", name, minSecret, len(secret))
		}
		_, key, err := derive([]byte(secret), peerPurpose)
		if err != nil {
			return own, nil, err
		}
		keys = append(keys, string(key))
	}
	own, _, err = derive([]byte(secrets[0]), ownPurpose)
	return own, keys, err
}

// derive derives an Ed25519 key from a secret and a purpose label, and wraps it in the self-signed
// certificate that TLS requires. Peers check only the key, so the validity dates are arbitrary.
func derive(secret []byte, purpose string) (tls.Certificate, ed25519.PublicKey, error) {
	seed, err := hkdf.Key(sha256.New, secret, nil, purpose, ed25519.SeedSize)
	if err != nil {
		return tls.Certificate{}, nil, err
	}
	private := ed25519.NewKeyFromSeed(seed)
	public := ed25519.PublicKey(private[ed25519.SeedSize:])
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "rlserver bus"},
		NotBefore:    time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return tls.Certificate{}, nil, fmt.Errorf("bus: create certificate for derived key: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, public, nil
}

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
