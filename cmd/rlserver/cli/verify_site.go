package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/net/http/httpguts"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/node/config"
)

const (
	// maxSitePath is the length in bytes of the longest path. With it, a bucket's name is listed uncut.
	maxSitePath = 256

	forgedAddress = "198.51.100.231" // reserved for documentation, so it is no visitor's
	forgedPath    = "/rlserver-verify-forged"
)

// siteOptions holds the flags of rlserver verify that are about the site.
type siteOptions struct {
	address, ca, tokenFile string
	headers                []string
}

func (o *siteOptions) register(fs *pflag.FlagSet) {
	fs.StringVar(&o.address, "address", "", "the IP `address` from which the site sees this machine come, if a router translates its own")
	fs.StringVar(&o.ca, "site-ca", "", "PEM `file` with the CAs that verify the site's certificate (default: the system's CAs)")
	fs.StringVar(&o.tokenFile, "token-file", "", "`file` with a user's access token, or - for standard input")
	fs.Func("header", "a `header` for the site, such as 'Host: api.example.com' or a login; may be repeated", func(text string) error {
		o.headers = append(o.headers, text)
		return nil
	})
}

// site sends requests to the URL of rlserver verify, and nowhere else. It shares neither the password nor the
// certificates with the connection to the nodes.
type site struct {
	url      *url.URL
	host     string // of the header Host
	header   http.Header
	bearer   string     // the value of Authorization for the user of --token-file, or ""
	endpoint string     // as rlserver should see it
	public   netip.Addr // --address
	marker   string     // the name of the parameter that numbers the requests
	sent     int
	client   *http.Client
}

// siteResponse is the head of a response, and the two ends of its connection.
type siteResponse struct {
	mark    string // the value of the request's marker
	status  int
	header  http.Header
	visitor netip.Addr // --address, or else this machine's
	server  netip.Addr
}

// open validates the URL and the flags. It sends no request.
func (o *siteOptions) open(c *call, marker string) (*site, error) {
	s := &site{marker: marker, header: http.Header{"User-Agent": {"rlserver-verify"}}}
	security := &tls.Config{MinVersion: tls.VersionTLS12}
	var caErr, addressErr error
	if o.ca != "" {
		security.RootCAs, caErr = config.ReadCAs("--site-ca", o.ca)
	}
	if o.address != "" {
		var ok bool
		if s.public, ok = address.Parse(o.address); !ok {
			addressErr = fmt.Errorf("--address must be one IP address, got %q", o.address)
		}
	}
	if err := errors.Join(s.readURL(c.words[0]), s.readHeaders(o.headers), caErr, addressErr); err != nil {
		return nil, err
	}
	if c.isSet("token-file") {
		if err := s.readToken(o.tokenFile, c.Stdin); err != nil {
			return nil, err
		}
	}
	s.host = cmp.Or(s.header.Get("Host"), s.url.Host)
	security.ServerName = (&url.URL{Host: s.host}).Hostname()
	s.client = &http.Client{
		// On a connection that it reuses, the transport may send a request twice.
		Transport:     &http.Transport{DialContext: c.dialSite, TLSClientConfig: security, DisableKeepAlives: true},
		CheckRedirect: followNoRedirect,
		Timeout:       c.server.timeout,
	}
	return s, nil
}

func (s *site) readURL(text string) (err error) {
	if s.url, err = url.Parse(text); err != nil || !isWebURL(s.url) {
		return fmt.Errorf("URL must begin with http:// or https:// and a host, got %q", text)
	}
	if length := len(s.url.EscapedPath()); length > maxSitePath {
		return fmt.Errorf("the path of URL must have at most %d bytes, got %d", maxSitePath, length)
	}
	target, bad := urlpath.Normalize(http.MethodGet, s.url.RequestURI(), true)
	if bad != nil {
		return fmt.Errorf("URL %s %q", bad.Problem, bad.Text)
	}
	s.endpoint = target.Endpoint
	return nil
}

func (s *site) readHeaders(lines []string) error {
	for i, line := range lines {
		name, value, found := strings.Cut(line, ":")
		if !found || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return fmt.Errorf("--header number %d must be one line of the form 'Name: value'", i+1) // it may be a secret
		}
		s.header.Set(name, strings.TrimSpace(value))
	}
	return nil
}

func (s *site) readToken(path string, stdin io.Reader) error {
	token, err := readKey("--token-file", path, stdin)
	token = strings.TrimPrefix(token, "Bearer ")
	switch {
	case err != nil:
		return err
	case strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c > '~' || c == '"' }):
		return errors.New("--token-file must have only the token, without quotes or other words")
	case s.url.Scheme == "http" && !onThisMachine(s.url.Hostname()):
		return fmt.Errorf("the token is not sent to %s without encryption: use https", s.url.Host)
	}
	s.bearer = "Bearer " + token
	return nil
}

// alwaysSignsIn reports whether every request has the token.
func (s *site) alwaysSignsIn() bool { return s.header.Get("Authorization") == s.bearer }

// marked returns the URL with a value of the marker.
func (s *site) marked(mark string) *url.URL {
	target := *s.url
	if target.RawQuery != "" {
		target.RawQuery += "&"
	}
	target.RawQuery += s.marker + "=" + mark
	return &target
}

// get sends the next request. With forge, its headers claim another address and another path.
func (s *site) get(ctx context.Context, forge bool) (siteResponse, error) {
	s.sent++
	got := siteResponse{mark: strconv.Itoa(s.sent)}
	target := s.marked(got.mark)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		got.visitor, _ = address.Parse(info.Conn.LocalAddr().String())
		got.server, _ = address.Parse(info.Conn.RemoteAddr().String())
	}})
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), http.NoBody)
	if err != nil {
		return got, err
	}
	req.Host, req.Header = s.host, s.header.Clone()
	if forge {
		req.Header.Set("X-Forwarded-For", forgedAddress)
		req.Header.Set("X-Real-Ip", forgedAddress)
		req.Header.Set("Forwarded", "for="+forgedAddress)
		req.Header.Set("X-Forwarded-Uri", forgedPath+"?"+target.RawQuery)
	}
	response, err := s.client.Do(req)
	if err != nil {
		return got, s.noResponse(err)
	}
	_ = response.Body.Close() // unread, because it may be an endless stream
	got.status, got.header, got.visitor = response.StatusCode, response.Header, cmp.Or(s.public, got.visitor)
	return got, nil
}

func (s *site) noResponse(err error) error {
	hint := ""
	if outer, ok := errors.AsType[*url.Error](err); ok {
		if err = outer.Err; outer.Timeout() {
			return fmt.Errorf("%s: no answer within %s (--timeout): the site hangs, or waits for a gateway or a node that hangs",
				s.url.Redacted(), s.client.Timeout)
		}
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		hint = ": URL must have a name of the site's certificate, and a CA of your own needs --site-ca"
	}
	return fmt.Errorf("%s: %w%s", s.url.Redacted(), err, hint)
}

// dialAsVisitor connects to a site on a loopback address from another one than 127.0.0.1, so that the visitor can be
// told from a load balancer on the same machine. macOS has no other by default, and then gets a plain connection.
func dialAsVisitor(ctx context.Context, network, addr string) (net.Conn, error) {
	if host, _, _ := net.SplitHostPort(addr); config.IsLoopback(host) {
		apart := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 77)}}
		if conn, err := apart.DialContext(ctx, network, addr); err == nil {
			return conn, nil
		}
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}
