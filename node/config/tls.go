package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/base/input"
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
	c.build = func(files pemFiles) (*tls.Config, error) {
		pair, err := tls.X509KeyPair(files.cert, files.key)
		if err != nil {
			return nil, fmt.Errorf("certificate %s, key %s: %w", certFile, keyFile, err)
		}
		config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}
		if caFile == "" {
			return config, nil
		}
		config.ClientCAs = x509.NewCertPool()
		if !config.ClientCAs.AppendCertsFromPEM(files.ca) {
			return nil, fmt.Errorf("authority %s: %w", caFile, errNoCertificate)
		}
		config.ClientAuth = tls.RequireAndVerifyClientCert
		// Disable TLS session resumption, because a resumed session could rely on a client certificate
		// whose CA has since been replaced.
		config.SessionTicketsDisabled = true
		return config, nil
	}
	_, err := c.Reload()
	return c, err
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

// Certificate is a TLS certificate with its private key. Both come from files that may be replaced
// while the node runs.
type Certificate interface {
	// Reload loads the files and reports whether they have changed. After an error,
	// the old certificate stays in use. Calls must not overlap.
	Reload() (changed bool, err error)
	// Expires returns the end of the validity of the certificate in use.
	Expires() time.Time
}

// Certificates yields each certificate in use with its name: "clients" for the TLS listeners, and
// "nodes" for the connections between nodes. The names are label values of a metric.
func (c *Config) Certificates(yield func(name string, cert Certificate) bool) {
	if c.certs != nil && !yield("clients", c.certs) {
		return
	}
	if c.Cluster.certs != nil {
		yield("nodes", c.Cluster.certs)
	}
}

// reloadableCert holds TLS settings of type T, built from the files of a certificate, its key and
// optional certificate authorities. Reload rebuilds the settings if the files have changed.
type reloadableCert[T any] struct {
	certFile, keyFile, caFile string // caFile may be empty
	build                     func(pemFiles) (*T, error)

	current  atomic.Pointer[T]
	notAfter atomic.Int64 // when the certificate in use expires, in Unix seconds
	loaded   pemFiles     // the file contents that current was built from; only Reload sets it
}

// Reload implements Certificate. It loads the PEM files and reports whether they have changed.
// After an error, the old certificate stays in use.
func (f *reloadableCert[T]) Reload() (changed bool, err error) {
	files, err := readPEMFiles(f.certFile, f.keyFile, f.caFile)
	if err != nil || files.equal(f.loaded) {
		return false, err
	}
	made, err := f.build(files)
	if err != nil {
		return false, files.explain(err)
	}
	_, until, err := files.validity()
	if err != nil {
		return false, err
	}
	f.current.Store(made)
	f.notAfter.Store(until.Unix())
	f.loaded = files
	return true, nil
}

// Expires implements Certificate. It returns the expiry time of the certificate in use.
func (f *reloadableCert[T]) Expires() time.Time { return time.Unix(f.notAfter.Load(), 0) }

// pemFiles holds the contents of the certificate, key and CA files. Reload detects a change by
// comparing contents, because the files have only a few kilobytes and a modification time can be
// set back.
type pemFiles struct {
	cert, key, ca []byte
	damage        []error // one error for each file with an unusable or missing PEM block
}

// readPEMFiles reads the certificate, key and CA files, and skips a file whose name is empty.
// Unusable PEM blocks are reported in files.damage, not in err.
func readPEMFiles(certFile, keyFile, caFile string) (files pemFiles, err error) {
	read := func(name, kind string) (text []byte) {
		if name == "" {
			return nil
		}
		file, failed := input.ReadFile(name)
		err = errors.Join(err, failed)
		for line := range bytes.Lines(file.Text) { // trim each line: PEM copied from YAML is indented
			text = append(append(text, bytes.TrimSpace(line)...), '\n')
		}
		if damage := checkPEM(text, kind); damage != nil {
			files.damage = append(files.damage, fmt.Errorf("%s: %w", name, damage))
		}
		return text
	}
	files.cert = read(certFile, "CERTIFICATE")
	files.key = read(keyFile, "PRIVATE KEY")
	files.ca = read(caFile, "CERTIFICATE")
	return files, err
}

// checkPEM returns an error for the first unusable PEM block in text, or if no block is of the
// wanted kind, such as "CERTIFICATE". It is needed because package tls skips damaged blocks
// silently.
func checkPEM(text []byte, kind string) error {
	const begin = "\n-----BEGIN "
	parts := strings.Split("\n"+string(text), begin)
	line, found := 0, false
	for i, part := range parts[1:] {
		line += strings.Count(parts[i], "\n") + 1
		block, _ := pem.Decode([]byte(begin + part))
		switch {
		case block == nil:
			return fmt.Errorf("line %d: the PEM block is damaged; want lines of base64 and a matching -----END line", line)
		case !strings.HasSuffix(block.Type, kind):
			continue
		case strings.Contains(block.Type+block.Headers["Proc-Type"], "ENCRYPTED"):
			return fmt.Errorf("line %d: the key must not have a passphrase; `openssl pkey` removes it", line)
		case kind == "CERTIFICATE":
			if _, err := x509.ParseCertificate(block.Bytes); err != nil {
				return fmt.Errorf("line %d: want an X.509 certificate: %w", line, err)
			}
		}
		found = true
	}
	if !found {
		return fmt.Errorf("line 1: want a PEM block that starts with -----BEGIN %s-----", kind)
	}
	return nil
}

// explain joins err with the errors that describe the damaged parts of the files.
func (f pemFiles) explain(err error) error { return errors.Join(err, errors.Join(f.damage...)) }

func (f pemFiles) equal(g pemFiles) bool {
	return bytes.Equal(f.cert, g.cert) && bytes.Equal(f.key, g.key) && bytes.Equal(f.ca, g.ca)
}

// validity returns the validity period of the certificate.
func (f pemFiles) validity() (from, until time.Time, err error) {
	pair, err := tls.X509KeyPair(f.cert, f.key)
	if err != nil {
		return from, until, err
	}
	return pair.Leaf.NotBefore, pair.Leaf.NotAfter, nil
}
