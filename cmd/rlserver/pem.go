package main

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
)

// fromPEM is what is made of a certificate, its key and perhaps authorities,
// whose files may change while it runs.
type fromPEM[T any] struct {
	certFile, keyFile, caFile string // caFile may be empty
	build                     func(pemFiles) (*T, error)

	current atomic.Pointer[T]
	until   atomic.Int64 // when its certificate ends, Unix seconds
	loaded  pemFiles     // what current was made of; only reload touches it
}

// pemFiles are the contents of the three files. They are compared rather than
// the files' times: they are a few kilobytes, and a time can be set back.
type pemFiles struct {
	cert, key, ca []byte
	damage        []error // parts of the files that cannot be used
}

// reload loads the files if they changed; it says whether they did. What does
// not load leaves the old ones in use.
func (f *fromPEM[T]) reload() (changed bool, err error) {
	files, err := readPEMFiles(f.certFile, f.keyFile, f.caFile)
	if err != nil || files.equal(f.loaded) {
		return false, err
	}
	made, err := f.build(files)
	if err != nil {
		return false, files.explain(err)
	}
	_, until, err := files.valid()
	if err != nil {
		return false, err
	}
	f.current.Store(made)
	f.until.Store(until.Unix())
	f.loaded = files
	return true, nil
}

// expires is when the certificate in use ends.
func (f *fromPEM[T]) expires() time.Time { return time.Unix(f.until.Load(), 0) }

func (f pemFiles) equal(g pemFiles) bool {
	return bytes.Equal(f.cert, g.cert) && bytes.Equal(f.key, g.key) && bytes.Equal(f.ca, g.ca)
}

// valid is from when and until when the certificate is.
func (f pemFiles) valid() (from, until time.Time, err error) {
	pair, err := tls.X509KeyPair(f.cert, f.key)
	if err != nil {
		return from, until, err
	}
	return pair.Leaf.NotBefore, pair.Leaf.NotAfter, nil
}

// newBusCertificates loads what a node shows to others of its cluster. One that
// is not valid now is not taken: nobody would talk to its owner.
func newBusCertificates(certFile, keyFile, caFile string, now func() time.Time) (*fromPEM[bus.Credentials], error) {
	c := &fromPEM[bus.Credentials]{certFile: certFile, keyFile: keyFile, caFile: caFile}
	c.build = func(files pemFiles) (*bus.Credentials, error) {
		made, err := bus.FromPEM(files.cert, files.key, files.ca, now)
		if err != nil {
			return nil, fmt.Errorf("certificate %s, key %s, authorities %s: %w", certFile, keyFile, caFile, err)
		}
		from, until, err := files.valid()
		if at := now(); err == nil && (at.Before(from) || at.After(until)) {
			err = fmt.Errorf("certificate %s is valid from %s to %s, and now it is %s", certFile,
				from.UTC().Format(time.RFC3339), until.UTC().Format(time.RFC3339), at.UTC().Format(time.RFC3339))
		}
		return made, err
	}
	_, err := c.reload()
	return c, err
}
