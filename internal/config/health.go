package config

import (
	"cmp"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"time"
)

// Health holds the settings of `rlserver health`.
type Health struct {
	URL     string      // of /healthz or /readyz on the admin HTTP server
	TLS     *tls.Config // nil without --admin-tls
	Timeout time.Duration

	CertOptional bool // a server that refuses the TLS handshake counts as alive

	ready  bool
	client TLSFlags
}

// Register adds the flags that `rlserver health` has besides the server's.
func (h *Health) Register(fs *flag.FlagSet) {
	h.Timeout = 2 * time.Second
	fs.Var((*Bool)(&h.ready), "ready",
		"check that the server takes requests (/readyz); without it, only check that the server does not hang (/healthz)")
	fs.Var((*Duration)(&h.Timeout), "timeout", "maximum `time` to wait for the response")
	fs.StringVar(&h.client.cert, "cert", "", "`file` with a client certificate, for a server with --tls-ca (default: --tls-cert)")
	fs.StringVar(&h.client.key, "key", "", "`file` with the private key of --cert (default: --tls-key)")
	fs.Var((*Bool)(&h.CertOptional), "cert-optional",
		"without --ready, also succeed if the server refuses the client certificate, and ask without one if it is unreadable")
}

// ParseHealth reads the settings of `rlserver health`: its own flags and the server's, from the
// same sources as Parse. It reads no password file and validates only the settings that it uses,
// so that a mistake elsewhere does not make a running server look dead. For --help, it returns
// flag.ErrHelp.
func ParseHealth(args []string, lookupEnv func(string) (string, bool)) (Health, error) {
	var h Health
	c := defaults()
	h.Register(c.flagSet)
	if _, err := readSettings(c.flagSet, args, lookupEnv); errors.Is(err, flag.ErrHelp) {
		return h, err
	} else if err != nil {
		return h, fmt.Errorf("%w\nrlserver health --help lists the flags", err)
	}
	if h.Timeout <= 0 {
		return h, fmt.Errorf("--timeout must be more than 0, got %s", h.Timeout)
	}
	addr, err := localAdminAddr(c.AdminAddr)
	if err != nil {
		return h, err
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
				return h, err
			}
			h.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
		}
		// The check sends no secret, and the certificate rarely names the listen address.
		h.TLS.InsecureSkipVerify = true
	}
	h.URL = target.String()
	return h, nil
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
