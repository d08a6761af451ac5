package bus

import (
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"slices"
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
