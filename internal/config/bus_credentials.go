package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/input"
)

// minClusterSecret is the minimum length, in bytes, of a secret with which nodes authenticate each
// other. The secret must be hard to guess, because any process that knows it can join the cluster.
const minClusterSecret = 16

// Credentials returns a function that supplies this node's TLS credentials for the bus (the
// connections between nodes). The bus calls the function for each connection, so that new
// connections use reloaded certificates.
func (c *Cluster) Credentials() (func() *bus.Credentials, error) {
	if c.certs != nil {
		return c.certs.current.Load, nil
	}
	var made *bus.Credentials
	var err error
	if c.IsGateway() {
		made, err = bus.FromGatewaySecret([]byte(c.gatewaySecret))
	} else {
		made, err = bus.FromSecrets([]byte(c.secret), []byte(c.gatewaySecret))
	}
	return func() *bus.Credentials { return made }, err
}

// busSecret reads and checks a secret with which nodes authenticate each other: the first line of
// the named file. It does not decode the bytes, because nodes of every version must derive the same
// keys from them. flag names the setting in errors and warnings.
func (c *Cluster) busSecret(flag, name string) (string, error) {
	file, err := input.ReadFile(name)
	if file.Raw == nil { // a decoding error does not matter: the secret may be binary
		return "", fmt.Errorf("--%s: %w", flag, err)
	}
	secret, where := firstLine(file.Raw), fmt.Sprintf("--%s: %s: line 1", flag, name)
	if len(secret) < minClusterSecret {
		return "", fmt.Errorf("%s: the secret must have at least %d bytes, got %d; `head -c 32 /dev/urandom | base64` makes one", where, minClusterSecret, len(secret))
	}
	if secret != firstLine(file.Text) {
		c.warnings = append(c.warnings, where+": the file has a byte order mark or is UTF-16; these bytes count as part of the secret, so every process needs an exact copy")
	}
	c.warnings = append(c.warnings, secretWarnings(secret, where)...)
	return secret, CheckSecret(secret, where)
}

// readCertificates loads --bus-cert, if it is set, into c.certs. It refuses a certificate whose
// role (member or gateway) does not match --role.
func (c *Cluster) readCertificates() error {
	switch given := c.busCert + c.busKey + c.busCA; {
	case given == "":
		return nil
	case c.busCert == "" || c.busKey == "" || c.busCA == "":
		return errors.New("--bus-cert, --bus-key and --bus-ca must be set together")
	case c.secretFile != "" || c.gatewayFile != "":
		return errors.New("--bus-cert cannot be combined with --cluster-secret-file or " +
			"--gateway-secret-file: use either certificates or secrets")
	}
	certs, err := newBusCert(c.busCert, c.busKey, c.busCA, time.Now)
	if err != nil {
		return err
	}
	want := bus.RoleMember
	if c.IsGateway() {
		want = bus.RoleGateway
	}
	if is := certs.current.Load().Role(); is != want {
		return fmt.Errorf("--bus-cert %s is a %s certificate, but --role %s needs a %s certificate", c.busCert, is, c.role, want)
	}
	c.certs = certs
	return nil
}

// newBusCert loads the certificate that this node presents to other nodes. It refuses a certificate
// outside its validity period, because all other nodes would reject it.
func newBusCert(certFile, keyFile, caFile string, now func() time.Time) (*reloadableCert[bus.Credentials], error) {
	c := &reloadableCert[bus.Credentials]{certFile: certFile, keyFile: keyFile, caFile: caFile}
	c.build = func(files pemFiles) (*bus.Credentials, error) {
		made, err := bus.FromPEM(files.cert, files.key, files.ca, now)
		if err != nil {
			return nil, fmt.Errorf("certificate %s, key %s, authorities %s: %w", certFile, keyFile, caFile, err)
		}
		from, until, err := files.validity()
		if at := now(); err == nil && (at.Before(from) || at.After(until)) {
			err = fmt.Errorf("certificate %s is valid from %s to %s, and now it is %s", certFile,
				from.UTC().Format(time.RFC3339), until.UTC().Format(time.RFC3339), at.UTC().Format(time.RFC3339))
		}
		return made, err
	}
	_, err := c.Reload()
	return c, err
}
