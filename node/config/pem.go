package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
)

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
