package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
)

// Credentials returns the TLS credentials of a member or gateway for the bus (the connections between nodes).
// They change when the certificates or secrets are reloaded.
func (c *Cluster) Credentials() *bus.Credentials {
	if c.certs != nil {
		return c.certs.current.Load()
	}
	return c.secrets.Load().credentials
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
