package httpapi

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/proxy/intake"
)

// net/http needs more CPU time for a request than the decision does. So a connection serves simple
// requests directly, with the same handlers and with memory that it reuses. A request is simple if
// it arrives in one read, and if direct.parse accepts it. At the first other request, net/http takes
// over the connection permanently, and so it handles everything unusual or malformed.

// Read implements net.Conn. Its first call serves simple requests, and returns the first bytes that
// are not one.
func (c *timedConn) Read(p []byte) (int, error) {
	s := c.server
	if c.wasRead {
		return c.read(p)
	}
	if c.wasRead = true; !s.beginDirect() {
		return c.read(p)
	}
	defer s.directConns.Done()
	// A deadline in the past ends the wait for the next request.
	defer context.AfterFunc(s.draining, func() { _ = c.Conn.SetReadDeadline(time.Unix(1, 0)) })()

	d := newDirect(withConn(s.ctx, c), c.RemoteAddr().String())
	for s.draining.Err() == nil {
		n, err := c.read(p)
		if err != nil {
			return n, err
		}
		if !d.parse(string(p[:n])) {
			return n, c.Conn.SetReadDeadline(deadline(s.cfg.CommandTimeout()))
		}
		s.ServeHTTP(d, d.request)
		// The first request and a wait leave a deadline. This fails only if the connection is closed.
		_ = c.Conn.SetReadDeadline(time.Time{})
		if s.draining.Err() != nil {
			d.header.Set("Connection", "close")
		}
		last := d.header["Connection"] != nil
		if _, err := c.Write(d.finish()); err != nil || last {
			break
		}
		intake.Of(c).AwaitNext()
	}
	return 0, io.EOF
}

// beginDirect counts a connection in s.directConns. It returns false if Shutdown has begun.
func (s *Server) beginDirect() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Err() != nil {
		return false
	}
	s.directConns.Add(1)
	return true
}

// drainDirect ends the direct connections. It waits for their requests in flight until ctx ends,
// because net/http would take such a connection for an unused one and close it.
func (s *Server) drainDirect(ctx context.Context) {
	s.mu.Lock()
	s.drain()
	s.mu.Unlock()
	done := make(chan struct{})
	go func() {
		s.directConns.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// direct holds a simple request, and is the http.ResponseWriter for its reply.
type direct struct {
	request *http.Request
	values  []string // backing array of the request's header values
	body    strings.Reader

	status     int
	header     http.Header
	reply, out []byte // the reply's body, and the whole reply
}

func newDirect(ctx context.Context, remoteAddr string) *direct {
	d := &direct{header: http.Header{}}
	r := http.Request{URL: &url.URL{}, Header: http.Header{}, Body: io.NopCloser(&d.body), RemoteAddr: remoteAddr}
	d.request = r.WithContext(ctx)
	return d
}

// parse reports whether text is exactly one simple request, and stores it in d.request.
func (d *direct) parse(text string) bool {
	r := d.request
	line, text, _ := strings.Cut(text, "\r\n")
	line, isHTTP11 := strings.CutSuffix(line, " HTTP/1.1")
	method, target, _ := strings.Cut(line, " ")
	isUsual := method == http.MethodGet || method == http.MethodHead || method == http.MethodPost
	if !isHTTP11 || !isUsual || !targetBytes.hasAll(target) {
		return false
	}
	r.Method, r.Host = method, ""
	r.URL.Path, r.URL.RawQuery, _ = strings.Cut(target, "?")
	if !strings.HasPrefix(target, "/") || strings.Contains(r.URL.Path, "%") {
		return false
	}
	clear(r.Header)
	d.values = d.values[:0]
	for !strings.HasPrefix(text, "\r\n") {
		line, text, _ = strings.Cut(text, "\r\n")
		if !d.addHeader(line) {
			return false
		}
	}
	body := text[len("\r\n"):]
	d.body.Reset(body)
	r.ContentLength = int64(len(body))
	if length := r.Header["Content-Length"]; length != nil {
		return r.Host != "" && length[0] == strconv.Itoa(len(body))
	}
	return r.Host != "" && body == ""
}

// addHeader adds a header line to d.request. It returns false if the line is malformed, repeats a
// header, or changes how the connection works.
func (d *direct) addHeader(line string) bool {
	r := d.request
	name, value, found := strings.Cut(line, ":")
	if !found || !isToken(name) || !valueBytes.hasAll(value) {
		return false
	}
	name, value = http.CanonicalHeaderKey(name), strings.Trim(value, " ")
	switch name {
	case "Transfer-Encoding", "Expect", "Pragma": // for Pragma, net/http adds another header
		return false
	case "Connection":
		if !strings.EqualFold(value, "keep-alive") {
			return false
		}
	case "Host":
		repeated := r.Host != ""
		r.Host = value
		return !repeated && value != "" && hostBytes.hasAll(value)
	}
	before := len(r.Header)
	d.values = append(d.values, value)
	r.Header[name] = d.values[before : before+1 : before+1]
	return len(r.Header) > before
}

// Header implements http.ResponseWriter.
func (d *direct) Header() http.Header { return d.header }

// WriteHeader implements http.ResponseWriter. Every handler of this package calls it.
func (d *direct) WriteHeader(status int) { d.status = status }

// Write implements http.ResponseWriter.
func (d *direct) Write(p []byte) (int, error) {
	d.reply = append(d.reply, p...)
	return len(p), nil
}

// finish returns the bytes of the reply, and empties it. The handlers put no line break into a
// header, so the values need no check.
func (d *direct) finish() []byte {
	b := appendInt(d.out[:0], "HTTP/1.1 ", int64(d.status))
	b = append(append(b, ' '), http.StatusText(d.status)...)
	b = background.Now().UTC().AppendFormat(append(b, "\r\nDate: "...), http.TimeFormat)
	b = appendInt(b, "\r\nContent-Length: ", int64(len(d.reply)))
	for name, values := range d.header {
		for _, value := range values {
			b = append(append(b, "\r\n"...), name...)
			b = append(append(b, ": "...), value...)
		}
	}
	d.out = append(b, "\r\n\r\n"...)
	if d.request.Method != http.MethodHead {
		d.out = append(d.out, d.reply...)
	}
	d.reply = d.reply[:0]
	clear(d.header)
	return d.out
}

// byteSet is a set of bytes.
type byteSet [256]bool

// The bytes of a token (RFC 9110), and those that a simple request may have in its other parts.
var (
	tokenBytes  = printableExcept(urlpath.NotInToken) //nolint:gochecknoglobals // a read-only table
	hostBytes   = printableExcept(" \"#/<>?@\\^`{|}") //nolint:gochecknoglobals // a read-only table
	targetBytes = printableExcept(" #")               //nolint:gochecknoglobals // a read-only table
	valueBytes  = printableExcept("")                 //nolint:gochecknoglobals // a read-only table
)

// printableExcept returns the printable ASCII characters, including the space, without those in excluded.
func printableExcept(excluded string) *byteSet {
	var set byteSet
	for c := ' '; c <= '~'; c++ {
		set[c] = !strings.ContainsRune(excluded, c)
	}
	return &set
}

func (s *byteSet) hasAll(text string) bool {
	for i := range len(text) {
		if !s[text[i]] {
			return false
		}
	}
	return true
}

// isToken reports whether text has the syntax of a method or of a header's name.
func isToken(text string) bool { return text != "" && tokenBytes.hasAll(text) }
