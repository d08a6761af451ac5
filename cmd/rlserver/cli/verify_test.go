package cli

import (
	"context"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// tests/cluster and tests/proxies run the command against nodes and proxies.

func TestVerifyRefusesBadInputAtOnce(t *testing.T) {
	p := Process{Dial: func(_ context.Context, _, addr string) (net.Conn, error) {
		t.Errorf("a connection to %s", addr)
		return nil, net.ErrClosed
	}}
	const site = "http://127.0.0.1:8080/"
	token := servertest.WriteFile(t, "token", "secret\n")
	for want, words := range map[string][]string{
		"want one URL": {},
		`URL must begin with http:// or https:// and a host, got "127.0.0.1:8080"`: {"127.0.0.1:8080"},
		`got "ftp://127.0.0.1/"`:                   {"ftp://127.0.0.1/"},
		"at most 256 bytes, got 257":               {site + strings.Repeat("a", 256)},
		"URL has an escaped dot segment":           {site + "a/%2e%2e/b"},
		`--address must be one IP address, got`:    {site, "--address", "10.0.0.0/8"},
		"--header number 2 must be one line":       {site, "--header", "A: b", "--header", "secret"},
		"--header number 1 must be one line":       {site, "--header", "A: b\r\nC: secret"},
		"--site-ca: open /no/such/file: no such":   {site, "--site-ca", "/no/such/file"},
		"--token-file cannot be read":              {site, "--token-file", "secret"},
		"--token-file must have one line":          {site, "--token-file", servertest.WriteFile(t, "two", "secret\nsecret")},
		"--token-file must have only the token":    {site, "--token-file", servertest.WriteFile(t, "json", `{"access_token":"secret"}`)},
		"not sent to 192.0.2.7 without encryption": {"http://192.0.2.7/", "--token-file", token},
	} {
		got := runIn(t.Context(), p, "verify", words...)
		got.expect(t, 1, "", want)
		if strings.Contains(strings.ReplaceAll(got.stderr, "with the secret", ""), "secret") {
			t.Errorf("%q: %s", words, got.stderr)
		}
	}
}

func TestVerifySendsTheSiteOnlyItsOwnLogin(t *testing.T) {
	var got *http.Request
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r }))
	defer server.Close()
	c := &call{Process: Process{dialSite: dialAsVisitor}, flags: new(pflag.FlagSet), words: []string{server.URL + "/a?b=c"}}
	c.server.timeout, c.server.password = time.Minute, "of the nodes"
	options := siteOptions{headers: []string{"host: example.com", "X-Api-Key:  key "}}
	get := func() error {
		s, err := options.open(c, "marker")
		if err == nil {
			_, err = s.get(t.Context(), false)
		}
		return err
	}
	if err := get(); err == nil || !strings.Contains(err.Error(), "needs --site-ca") {
		t.Errorf("without the CA: %v", err)
	}
	options.ca = servertest.WriteFile(t, "ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	if err := get(); err != nil {
		t.Fatal(err)
	}
	line := strings.Join([]string{got.TLS.ServerName, got.Host, got.RequestURI, got.Header.Get("X-Api-Key"), got.Header.Get("Authorization")}, " ")
	if line != "example.com example.com /a?b=c&marker=1 key " {
		t.Errorf("the site got %q", line)
	}
}
