package config

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"github.com/spf13/pflag"
)

// Health holds the settings of `rlserver health`.
type Health struct {
	URL     string      // of /healthz or /readyz on the admin HTTP server
	TLS     *tls.Config // nil without --admin-tls
	Timeout time.Duration

	CertOptional bool // a server that refuses the TLS handshake counts as alive

	server *Config
	ready  bool
	client TLSFlags
}

// NewHealth adds to fs the flags that `rlserver health` has besides those of server. They become settings of
// server too, so that they have variables and lines in the --config file.
func NewHealth(fs *pflag.FlagSet, server *Config) *Health {
	h := &Health{server: server, Timeout: 2 * time.Second}
	BoolVar(fs, &h.ready, "ready",
		"check that the server takes requests (/readyz); without it, only check that the server does not hang (/healthz)")
	fs.Var(Duration(&h.Timeout), "timeout", "maximum `time` to wait for the response")
	fs.StringVar(&h.client.cert, "cert", "", "`file` with a client certificate, for a server with --tls-ca (default: --tls-cert)")
	fs.StringVar(&h.client.key, "key", "", "`file` with the private key of --cert (default: --tls-key)")
	BoolVar(fs, &h.CertOptional, "cert-optional",
		"without --ready, also succeed if the server refuses the client certificate, and ask without one if it is unreadable")
	server.flagSet.AddFlagSet(fs)
	return h
}

// Load reads the same sources as Config.Load. It reads no password file and validates only the settings that it
// uses, so that a mistake elsewhere does not make a running server look dead.
func (h *Health) Load(lookupEnv func(string) (string, bool)) error {
	c := h.server
	if _, err := readSettings(c.flagSet, lookupEnv); err != nil {
		return fmt.Errorf("%w\nrlserver health --help lists the flags", err)
	}
	if h.Timeout <= 0 {
		return fmt.Errorf("--timeout must be more than 0, got %s", h.Timeout)
	}
	addr, err := localAdminAddr(c.AdminAddr)
	if err != nil {
		return err
	}
	target := url.URL{Scheme: "http", Host: addr, Path: "/healthz"}
	if h.ready {
		target.Path = "/readyz"
		h.CertOptional = false // a refusal does not show readiness
	}
	if c.AdminTLS {
		target.Scheme = "https"
		client := h.client
		if c.tlsCA != "" && !client.IsSet() {
			client.cert, client.key = c.tlsCert, c.tlsKey
		}
		if h.TLS, err = client.ClientConfig(); err != nil {
			if !h.CertOptional {
				return err
			}
			h.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
		}
		// The check sends no secret, and the certificate rarely names the listen address.
		h.TLS.InsecureSkipVerify = true
	}
	h.URL = target.String()
	return nil
}

// localAdminAddr returns the address at which this machine reaches a listener on --admin-addr.
func localAdminAddr(addr string) (string, error) {
	if addr == "" {
		return "", errors.New("--admin-addr is empty, so the server has no health check")
	}
	host, port, err := net.SplitHostPort(addr)
	if _, ok := hostOf(addr); err != nil || !ok || port == "0" {
		return "", fmt.Errorf("--admin-addr must be a host:port with a fixed port, got %q", addr)
	}
	if isWildcard(addr) {
		host = "" // Go's listeners accept IPv4 on [::] too
	}
	return net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port), nil
}
