package harness

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// CallerDomain is the Envoy configuration that a gRPC Caller counts against.
const CallerDomain = "domain: edge\ndescriptors:\n- key: k\n  rate_limit: {name: all, unit: year, requests_per_unit: 1000000000}\n"

// Caller asks for decisions on --http-addr or --grpc-addr, so that one test covers both listeners.
// It connects on its first call, and keeps the connection.
type Caller struct {
	User, Password string // sent unless both are empty

	client *http.Client
	url    string
	grpc   bool
}

// Protocols returns the arguments of NewCaller, which also begin the names of the flags.
func Protocols() []string { return []string{"http", "grpc"} }

// NewCaller returns a Caller for one of the Protocols. It uses TLS unless secure is nil.
func (s *Server) NewCaller(t *testing.T, protocol string, secure *tls.Config) *Caller {
	t.Helper()
	transport := &http.Transport{DialContext: servertest.SocketsOf(t).Dial, TLSClientConfig: secure.Clone(), Protocols: new(http.Protocols)}
	c := &Caller{client: &http.Client{Transport: transport, Timeout: servertest.Timeout}, url: "http://", grpc: protocol == "grpc"}
	if secure != nil {
		c.url = "https://"
	}
	if c.grpc {
		transport.Protocols.SetHTTP2(secure != nil)
		transport.Protocols.SetUnencryptedHTTP2(secure == nil)
		c.url += s.GRPCAddr + "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit"
	} else {
		transport.Protocols.SetHTTP1(true)
		c.url += s.HTTPAddr + "/v1/allow"
	}
	t.Cleanup(c.Close)
	return c
}

// Close closes the connection. A later call opens a new one.
func (c *Caller) Close() { c.client.CloseIdleConnections() }

// Decide charges one unit to the key envoy:edge over HTTP, or in the domain edge over gRPC. It
// returns the HTTP status, or for gRPC the status that matches the code.
func (c *Caller) Decide() (status int, err error) {
	body := `{"key":"envoy:edge","limit":1000000000,"window":"1h"}`
	if c.grpc { // one frame with the domain "edge" and a descriptor k=v
		body = "\x00\x00\x00\x00\x10" + "\x0a\x04edge" + "\x12\x08\x0a\x06\x0a\x01k\x12\x01v"
	}
	request, err := http.NewRequest(http.MethodPost, c.url, strings.NewReader(body)) //nolint:noctx // the client has a timeout
	if err != nil {
		return 0, err
	}
	request.Header.Set("Content-Type", "application/grpc") // the JSON API ignores it
	if c.User+c.Password != "" {
		request.SetBasicAuth(c.User, c.Password)
	}
	reply, err := c.client.Do(request)
	if err != nil {
		return 0, err
	}
	defer reply.Body.Close()
	if _, err := io.Copy(io.Discard, reply.Body); err != nil || !c.grpc {
		return reply.StatusCode, err
	}
	code := reply.Header.Get("Grpc-Status") + reply.Trailer.Get("Grpc-Status")
	status = map[string]int{"0": http.StatusOK, "7": http.StatusForbidden, "14": http.StatusServiceUnavailable, "16": http.StatusUnauthorized}[code]
	if status == 0 {
		return 0, fmt.Errorf("gRPC status %q", code)
	}
	return status, nil
}

// Expect calls Decide and checks the status.
func (c *Caller) Expect(t *testing.T, want int) {
	t.Helper()
	if got, err := c.Decide(); got != want || err != nil {
		t.Errorf("%s as %q: got %d, %v; want %d", c.url, c.User, got, err, want)
	}
}

// ExpectMetrics checks that a page of /metrics has these lines.
func ExpectMetrics(t *testing.T, metrics string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if !strings.Contains(metrics, "\n"+line+"\n") {
			t.Errorf("the metrics lack %s", line)
		}
	}
}
