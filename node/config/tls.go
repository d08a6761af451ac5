package config

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/spf13/pflag"
)

// ServerTLS returns the TLS configuration for a listener that offers the given protocols by ALPN.
// Call it only for a listener that is set to use TLS, because otherwise no certificate is loaded.
// Each handshake uses the latest certificate.
func (c *Config) ServerTLS(protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			config := c.certs.current.Load()
			if len(protocols) > 0 {
				config = config.Clone()
				config.NextProtos = protocols
			}
			return config, nil
		},
	}
}

var errNoCertificate = errors.New("no certificate in PEM form")

// newListenerCert loads the key pair of the TLS listeners, with the optional authorities
// for client certificates.
func newListenerCert(certFile, keyFile, caFile string) (*reloadableCert[tls.Config], error) {
	c := &reloadableCert[tls.Config]{certFile: certFile, keyFile: keyFile, caFile: caFile}
	c.build = func(files pemFiles) (*tls.Config, error) { return listenerConfig(c, files) }
	_, err := c.Reload()
	return c, err
}

func listenerConfig(c *reloadableCert[tls.Config], files pemFiles) (*tls.Config, error) {
	pair, err := tls.X509KeyPair(files.cert, files.key)
	if err != nil {
		return nil, fmt.Errorf("certificate %s, key %s: %w", c.certFile, c.keyFile, err)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}
	if c.caFile == "" {
		return config, nil
	}
	config.ClientCAs = x509.NewCertPool()
	if !config.ClientCAs.AppendCertsFromPEM(files.ca) {
		return nil, fmt.Errorf("authority %s: %w", c.caFile, errNoCertificate)
	}
	config.ClientAuth = tls.RequireAndVerifyClientCert
	// Disable TLS session resumption, because a resumed session could rely on a client certificate
	// whose CA has since been replaced.
	config.SessionTicketsDisabled = true
	return config, nil
}

// TLSFlags holds --ca, --cert and --key of the subcommands that connect to a server.
type TLSFlags struct{ ca, cert, key string }

// Register declares the flags in fs.
func (t *TLSFlags) Register(fs *pflag.FlagSet) {
	fs.StringVar(&t.ca, "ca", "", "PEM `file` with the CAs that verify the server's certificate (default: the system's CAs)")
	fs.StringVar(&t.cert, "cert", "", "PEM `file` with a client certificate, for a server with --tls-ca")
	fs.StringVar(&t.key, "key", "", "PEM `file` with the private key of --cert")
}

// IsSet reports whether any of the flags has a value.
func (t *TLSFlags) IsSet() bool { return *t != TLSFlags{} }

// ReadCAs reads the PEM file that a flag names.
func ReadCAs(flagName, file string) (*x509.CertPool, error) {
	files, err := readPEMFiles("", "", file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flagName, err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(files.ca) {
		return nil, fmt.Errorf("%s %s: %w", flagName, file, files.explain(errNoCertificate))
	}
	return pool, nil
}

// ClientConfig returns the TLS configuration for connecting to a server, built from the files that
// --ca, --cert and --key name.
func (t *TLSFlags) ClientConfig() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.ca != "" {
		var err error
		if config.RootCAs, err = ReadCAs("--ca", t.ca); err != nil {
			return nil, err
		}
	}
	switch {
	case t.cert == "" && t.key == "":
		return config, nil
	case t.cert == "" || t.key == "":
		return nil, errors.New("--cert and --key must be set together")
	}
	files, err := readPEMFiles(t.cert, t.key, "")
	if err != nil {
		return nil, fmt.Errorf("--cert, --key: %w", err)
	}
	pair, err := tls.X509KeyPair(files.cert, files.key)
	if err != nil {
		return nil, fmt.Errorf("--cert %s, --key %s: %w", t.cert, t.key, files.explain(err))
	}
	config.Certificates = []tls.Certificate{pair}
	return config, nil
}
