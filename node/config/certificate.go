package config

import (
	"sync/atomic"
	"time"
)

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
