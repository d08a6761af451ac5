package cli

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/node/config"
)

const healthHelp = `It asks the admin HTTP server, and exits with 0 if the server is healthy and
with 1 otherwise. It reads --admin-addr and the TLS settings as the server
does: from flags, the environment and --config. It needs no password, and does
not verify the server's certificate. Its own flags have variables too, such as
RLSERVER_CERT.

Examples:
  rlserver health
  rlserver health --ready --config rlserver.conf
`

func health(c *call) action {
	h := config.NewHealth(c.flags, c.settings)
	return func(ctx context.Context) error { return checkHealth(ctx, c, h) }
}

func checkHealth(ctx context.Context, c *call, h *config.Health) error {
	if err := h.Load(c.LookupEnv); err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.URL, http.NoBody)
	if err != nil {
		return err
	}
	req.Host = "localhost" // the server accepts this name without --admin-host
	// Only a running server asks for a certificate. Its refusal can arrive as an alert or as a closed connection.
	var asked atomic.Bool
	if h.CertOptional && h.TLS != nil {
		h.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			asked.Store(true)
			if len(h.TLS.Certificates) == 0 {
				return &tls.Certificate{}, nil
			}
			return &h.TLS.Certificates[0], nil
		}
	}
	client := http.Client{
		Timeout:       h.Timeout,
		Transport:     &http.Transport{TLSClientConfig: h.TLS, DisableKeepAlives: true},
		CheckRedirect: followNoRedirect,
	}
	response, err := client.Do(req)
	if err != nil && asked.Load() && !os.IsTimeout(err) && ctx.Err() == nil {
		fmt.Fprintf(c.Stdout, "the server runs, but refuses the client certificate: %v\n", err)
		return nil
	}
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	const maxText = 1000        // bytes to quote
	body, err := io.ReadAll(io.LimitReader(response.Body, maxText))
	if err != nil {
		return fmt.Errorf("%s: %w", h.URL, err)
	}
	if text := strings.TrimSpace(string(body)); response.StatusCode != http.StatusOK || text != "ok" {
		return fmt.Errorf("%s answers %d: %s", h.URL, response.StatusCode, input.Visible(text))
	}
	fmt.Fprintln(c.Stdout, "ok")
	return nil
}
