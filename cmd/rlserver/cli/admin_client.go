package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// adminPasswordVariable is read if config.CommandPasswordVariable is not set. A server takes it for the
// password of its user admin.
const adminPasswordVariable = "RLSERVER_ADMIN_PASSWORD"

const adminPort = "8379"

// adminClient connects to the admin HTTP server of a running node.
type adminClient struct {
	url          string
	user         string
	passwordFile string
	tls          config.TLSFlags
	timeout      time.Duration

	urls         []*url.URL // --url
	server       *url.URL   // the one in use; see choose
	passwordFrom string     // its flag or variable, for messages
	password     string     // without one, requests carry no credentials
	http         *http.Client
	call         *call
	rights       string // what the user needs, for messages

	batch string // if not empty, the history lists all writing requests as one change

	answered bool // the server has answered a request, so --url is right
	unknown  bool // a change may have been made without a confirmation
}

func (r *adminClient) flags(fs *pflag.FlagSet) {
	r.timeout = 10 * time.Second
	fs.StringVar(&r.url, "url", "http://127.0.0.1:"+adminPort, "`URL` or host:port of the server's --admin-addr; use https:// "+
		"if the server has --admin-tls; of several, separated by commas, the first that is ready is used")
	fs.StringVar(&r.user, "user", "admin", "user `name`; sent only with a password")
	fs.StringVar(&r.passwordFile, "password-file", "", "`file` whose first line is the user's password, which otherwise is $"+config.CommandPasswordVariable)
	r.tls.Register(fs)
	for _, name := range flagsWithVariables() {
		fs.Lookup(name).Usage += "; also set by $" + variableOf(name)
	}
	fs.Var(config.Duration(&r.timeout), "timeout",
		"maximum `time` to wait for each response; unless set, 1m for a change")
}

// open validates all flags, reads the password and certificate files, and creates the HTTP client.
// It sends no request.
func (r *adminClient) open(c *call, rights string) error {
	r.call, r.rights = c, rights
	err1 := r.readLogin()
	err2 := r.readURLs()
	var err3 error
	if r.timeout <= 0 {
		err3 = fmt.Errorf("--timeout must be more than 0, got %s", r.timeout)
	}
	security, err4 := r.tls.ClientConfig()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	if len(r.urls) == 1 {
		r.server = r.urls[0]
	}
	r.http = &http.Client{
		Transport: &http.Transport{
			DialContext:     c.Dial,
			TLSClientConfig: security,
			// Let the server reject a request before the body is uploaded.
			ExpectContinueTimeout: 3 * time.Second,
		},
		CheckRedirect: followNoRedirect,
	}
	return nil
}

func followNoRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// readURLs sets r.urls. It refuses any that does not fit the password and the certificates.
func (r *adminClient) readURLs() error {
	if strings.Contains(r.url, "@") { // before the split, because a password may have a comma
		return errors.New("--url must not have a user or a password: use --user and --password-file")
	}
	// An http:// on the command line wins over certificates in the environment.
	needsTLS := r.tls.IsSet() && (!r.call.isSet("url") || slices.ContainsFunc([]string{"ca", "cert", "key"}, r.call.isSet))
	for text := range strings.SplitSeq(r.url, ",") {
		target, err := r.parseURL(strings.TrimSpace(text))
		switch {
		case err != nil:
			return err
		case target.Scheme == "http" && needsTLS:
			return fmt.Errorf("--ca, --cert and --key need a --url that begins with https://, got %q", target)
		case target.Scheme == "http" && r.sendsPasswordAway(target):
			return fmt.Errorf("the password is not sent to %s without encryption: use https (--admin-tls on the "+
				"server) or a tunnel to 127.0.0.1 as --url, or run this command on that machine", target.Host)
		}
		r.urls = append(r.urls, target)
	}
	return nil
}

// beginBatch makes the following writing requests one change in the history.
func (r *adminClient) beginBatch() {
	var id [16]byte
	_, _ = rand.Read(id[:]) // it never fails
	r.batch = hex.EncodeToString(id[:])
}

// onThisMachine reports whether host is a loopback address or an address of a local interface.
func onThisMachine(host string) bool {
	own, _ := net.InterfaceAddrs() // after an error, only loopback addresses count as local
	return config.IsLoopback(host) || slices.ContainsFunc(own, func(a net.Addr) bool {
		address, _, _ := strings.Cut(a.String(), "/")
		return address == host
	})
}

func (r *adminClient) close() { r.http.CloseIdleConnections() }

func isWebURL(u *url.URL) bool {
	hasWebScheme := u.Scheme == "http" || u.Scheme == "https"
	return hasWebScheme && u.Hostname() != ""
}

// parseURL reads one value of --url. An address without a scheme gets the default port if it has none, and gets
// https if the certificates or the password would rule out http.
func (r *adminClient) parseURL(text string) (*url.URL, error) {
	whole, hasScheme := text, strings.Contains(text, "://")
	if !hasScheme {
		whole = "http://" + text
	}
	invalid := fmt.Errorf("--url must be http://host:port, https://host:port or host:port, got %q", text)
	target, err := url.Parse(whole)
	switch {
	case err != nil || !isWebURL(target) || target.RawQuery != "" || target.Fragment != "":
		return nil, invalid
	case hasScheme:
		return target, nil
	case len(target.Path) > 1: // a mistyped scheme, as in http:/node1
		return nil, invalid
	}
	target.Host = net.JoinHostPort(target.Hostname(), cmp.Or(target.Port(), adminPort))
	if r.tls.IsSet() || r.sendsPasswordAway(target) {
		target.Scheme = "https"
	}
	return target, nil
}

func (r *adminClient) sendsPasswordAway(to *url.URL) bool {
	return r.password != "" && !onThisMachine(to.Hostname())
}

// readPassword returns the password, or "" without one, and the flag or variable that has it. It reads the
// server's variable ofServer only if that of the subcommands is not set.
func (c *call) readPassword(ofServer string) (password, from string, err error) {
	if c.server.passwordFile != "" {
		passwords, warnings, err := config.ReadSecrets(c.server.passwordFile)
		c.warn("--password-file: ", warnings)
		if err != nil {
			return "", "", fmt.Errorf("--password-file: %w", err)
		}
		return passwords[0], "--password-file", nil
	}
	for _, variable := range []string{config.CommandPasswordVariable, ofServer} {
		if text := c.getenv(variable); text != "" {
			password, err = config.ParsePassword(text, variable)
			return password, variable, err
		}
	}
	return "", "", nil
}

func (r *adminClient) readLogin() (err error) {
	if r.password, r.passwordFrom, err = r.call.readPassword(adminPasswordVariable); err != nil {
		return err
	}
	if r.user == "" || strings.Contains(r.user, ":") {
		return fmt.Errorf("--user must be a name without a colon, got %q", r.user)
	}
	if r.call.isGiven("user") && r.password == "" {
		return fmt.Errorf("--user needs a password: --password-file, or %s in the environment", config.CommandPasswordVariable)
	}
	return nil
}

const (
	headStart = 250 * time.Millisecond // of each URL over the next
	readyWait = time.Second            // for a ready node, once all were asked and one has answered
)

// probe is the answer of one of adminClient.urls to /readyz.
type probe struct {
	index int
	ready bool
	err   error // nil if a node has answered
}

// choose sets r.server to the first node that is ready, or else to one that answers, because status must work in
// a broken cluster. The command then stays with that node, so that no change goes to two nodes.
func (r *adminClient) choose(ctx context.Context) error {
	if r.server != nil {
		return nil
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan probe, len(r.urls))
	failures := make([]error, len(r.urls))
	for asked, answered := 0, 0; answered < len(r.urls); {
		var next, giveUp <-chan time.Time
		if index := asked; index < len(r.urls) {
			running.Go(func() {
				ready, err := r.isReady(ctx, r.urls[index])
				answers <- probe{index, ready, err}
			})
			asked++
			next = time.After(headStart)
		} else if r.server != nil {
			giveUp = time.After(readyWait)
		}
		select {
		case <-next:
		case <-giveUp:
			return nil
		case p := <-answers:
			answered++
			if p.ready {
				r.server = r.urls[p.index]
				return nil
			}
			if failures[p.index] = p.err; p.err == nil {
				r.server = cmp.Or(r.server, r.urls[p.index])
			}
		}
	}
	if r.server == nil {
		return fmt.Errorf("no node of --url can be asked:\n%w", errors.Join(failures...))
	}
	return nil
}

// isReady asks without the password.
func (r *adminClient) isReady(ctx context.Context, server *url.URL) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	endpoint := server.JoinPath("/readyz").String()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint, http.NoBody)
	if err != nil {
		return false, err
	}
	response, err := r.http.Do(req)
	if err != nil {
		return false, r.transportError(endpoint, err)
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusServiceUnavailable {
		return false, r.statusError(endpoint, response)
	}
	return response.StatusCode == http.StatusOK, nil
}

const (
	maxResponse = 256 << 20 // bytes of a response body
	retryPause  = 500 * time.Millisecond
	retryTime   = 30 * time.Second // for each request
)

// request is an HTTP request to the admin server.
type request struct {
	method   string
	path     string // already escaped
	query    url.Values
	body     []byte
	bodyType string // if not empty, the Content-Type of body
	apiKey   string // if not empty, the key that stands for the subject's client
	changes  bool   // the request may change something
	retry    bool   // repeat it for retryTime while the cluster has no leader or the server is gone

	alsoOK   int    // if not 0, another status that counts as 200
	wantType string // if not empty, the Content-Type that a 200 response must have
}

func getRequest(path string, query url.Values) request {
	return request{method: http.MethodGet, path: path, query: query}
}

// postRequest returns a request that changes something. body is a type of adminapi.
func postRequest(path string, query url.Values, body any) request {
	text, _ := json.Marshal(body) // strings and integers cannot fail
	return request{
		method: http.MethodPost, path: path, query: query,
		body: text, bodyType: "application/json", changes: true,
	}
}

// decode sends q, and decodes the response into result. A response without the field proof is from
// another program.
func (r *adminClient) decode(ctx context.Context, q request, proof string, result any) ([]byte, error) {
	response, err := r.do(ctx, q)
	if err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(response, &fields) != nil || fields[proof] == nil || json.Unmarshal(response, result) != nil {
		return nil, r.unexpectedResponse(q)
	}
	return response, nil
}

// do sends a request and returns the body of a 200 response. Errors include advice for the user.
// They wrap policy.ErrOutcomeUnknown if the server may have changed something.
func (r *adminClient) do(ctx context.Context, q request) ([]byte, error) {
	if err := r.choose(ctx); err != nil {
		return nil, err
	}
	if !q.retry {
		return r.doOnce(ctx, q)
	}
	giveUp := r.call.tick(retryTime)
	for first := true; ; first = false {
		response, err := r.doOnce(ctx, q)
		if err == nil || !r.answered || isRefusal(err) {
			return response, err
		}
		if first {
			fmt.Fprintf(r.call.Stderr, "a request failed; retrying for %s\n", retryTime)
		}
		select {
		case <-r.call.tick(retryPause):
		case <-giveUp:
			return nil, err
		case <-ctx.Done():
			return nil, err
		}
	}
}

func (r *adminClient) doOnce(ctx context.Context, q request) ([]byte, error) {
	slow := q.changes || len(q.body) > history.LargeChange // a node without a majority may need 25 s to say so
	if slow && !r.call.isSet("timeout") {
		r.timeout = time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	response, err := r.stream(ctx, q)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	if err != nil {
		return nil, r.unknownIf(q.changes, r.transportError(r.endpoint(q), err))
	}
	return text, nil
}

// stream is like doOnce, but has no timeout, and leaves it to the caller to read and close the body.
func (r *adminClient) stream(ctx context.Context, q request) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, q.method, r.endpoint(q)+"?"+q.query.Encode(), http.NoBody)
	if err != nil {
		return nil, err
	}
	if q.changes && r.batch != "" {
		req.URL.RawQuery += "&batch=" + r.batch
	}
	if r.password != "" {
		req.SetBasicAuth(r.user, r.password)
	}
	sent := &upload{rest: bytes.NewReader(q.body)}
	if len(q.body) > 0 {
		req.Body, req.ContentLength = io.NopCloser(sent), int64(len(q.body))
		req.Header.Set("Expect", "100-continue")
	}
	if q.apiKey != "" {
		req.Header.Set(adminapi.KeyHeader, url.QueryEscape(q.apiKey))
	}
	if q.bodyType != "" {
		req.Header.Set("Content-Type", q.bodyType)
	}
	response, err := r.http.Do(req)
	if err != nil {
		return nil, r.unknownIf(q.changes && sent.complete.Load(), noResponseError{r.transportError(r.endpoint(q), err)})
	}
	r.answered = true
	succeeded := response.StatusCode == http.StatusOK || response.StatusCode == q.alsoOK
	if succeeded && (q.wantType == "" || response.Header.Get("Content-Type") == q.wantType) {
		return response, nil
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	if response.StatusCode == http.StatusOK {
		return nil, r.unexpectedResponse(q)
	}
	err = r.statusError(r.endpoint(q), response)
	return nil, r.unknownIf(q.changes && sent.complete.Load() && !nothingChanged(response), err)
}

func (r *adminClient) endpoint(q request) string { return r.server.JoinPath(q.path).String() }

// unexpectedResponse returns the error for a 200 response whose body is not in rlserver's format.
func (r *adminClient) unexpectedResponse(q request) error {
	return r.unknownIf(q.changes, fmt.Errorf("unexpected response from %s: check that --url is the server's "+
		"--admin-addr and that the server is up to date", r.endpoint(q)))
}

// upload is a request body that records whether it was read to the end. The server changes nothing
// after an incomplete upload.
type upload struct {
	rest     *bytes.Reader
	complete atomic.Bool
}

// Read implements io.Reader.
func (u *upload) Read(b []byte) (int, error) {
	n, err := u.rest.Read(b)
	if u.rest.Len() == 0 {
		u.complete.Store(true)
	}
	return n, err
}

// unknownIf wraps err in policy.ErrOutcomeUnknown if the request was sent.
func (r *adminClient) unknownIf(sent bool, err error) error {
	if !sent {
		return err
	}
	r.unknown = true
	const advice = "The request was sent and may have taken effect. Check with rlserver explain, or repeat it"
	return fmt.Errorf("%w: %w\n%s", policy.ErrOutcomeUnknown, err, cmp.Or(r.call.command.ifUnknown, advice))
}

// transportError explains why a request got no response, with advice for the user.
func (r *adminClient) transportError(endpoint string, err error) error {
	if outer, ok := errors.AsType[*url.Error](err); ok {
		// Unwrap the url.Error, because the messages below already name the URL.
		err = outer.Err
	}
	hint := ""
	switch advice := certificateAdvice(err, "--url"); {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s: no answer within %s (--timeout) from this --url", endpoint, r.timeout)
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("%s: interrupted before the response arrived", endpoint)
	case advice != "":
		hint = ": " + advice
	case strings.Contains(endpoint, ":7379/"):
		hint = ": 7379 is usually the port for Redis clients, but --url needs the admin port, by default " + adminPort
	case errors.Is(err, http.ErrSchemeMismatch):
		hint = ": --url must begin with http:// unless the server has --admin-tls"
	case errors.Is(err, system.ErrConnRefused):
		hint = ": is the server running, and is --url its --admin-addr?"
	case errors.As(err, new(*net.DNSError)):
		hint = ": check the name in --url"
	}
	return fmt.Errorf("%s: %w%s", endpoint, err, hint)
}

// nothingChanged reports whether an error response proves that nothing was changed. Most 5xx
// responses do not, because a proxy may send them while the server continues.
func nothingChanged(response *http.Response) bool {
	if response.StatusCode == http.StatusServiceUnavailable {
		// This content type shows that rlserver itself refused the write. A proxy's 503 does not
		// prove that nothing was changed.
		return response.Header.Get("Content-Type") == "application/problem+json"
	}
	return response.StatusCode < http.StatusInternalServerError
}

// statusError describes a response other than 200, with advice for the user.
func (r *adminClient) statusError(endpoint string, response *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(response.Body, maxResponse)) // the status says enough without it
	var problem struct{ Detail string }
	detail := string(text)
	if json.Unmarshal(text, &problem) == nil && problem.Detail != "" {
		detail = problem.Detail
	}
	const maxDetail = 1000 // bytes to quote; a proxy may send a whole HTML page
	detail = input.Visible(strings.TrimSpace(detail[:min(len(detail), maxDetail)]))
	if detail == "" {
		detail = http.StatusText(response.StatusCode)
	}
	hint := ""
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized && r.password == "":
		hint = fmt.Sprintf(": set --user, and --password-file or %s in the environment", config.CommandPasswordVariable)
	case status == http.StatusUnauthorized:
		hint = fmt.Sprintf(": the server rejects user %q with this password: check --user and %s", r.user, r.passwordFrom)
	case status == http.StatusForbidden:
		hint = " (" + r.rights + ")"
	case status == http.StatusNotFound && problem.Detail != "": // the route exists, and has said what is missing
	case status == http.StatusNotFound || status == http.StatusMethodNotAllowed:
		hint = ": check that --url is the server's --admin-addr and that the server is up to date"
	case status == http.StatusServiceUnavailable:
		hint = "; try again"
	case status >= http.StatusMultipleChoices && status < http.StatusBadRequest:
		hint = fmt.Sprintf(": redirects are not followed; you may need to point --url at the server of %q", response.Header.Get("Location"))
	}
	message := fmt.Sprintf("%s answers %d: %s%s", endpoint, response.StatusCode, detail, hint)
	return &responseError{response.StatusCode, message}
}

// noResponseError is a request that got no response.
type noResponseError struct{ error }

func (e noResponseError) Unwrap() error { return e.error }

// responseError is a response other than 200.
type responseError struct {
	code int
	text string
}

func (e *responseError) Error() string { return e.text }

// isRefusal reports whether err is a response that a repeated request would get again.
func isRefusal(err error) bool {
	response, ok := errors.AsType[*responseError](err)
	return ok && response.code < http.StatusInternalServerError
}

func hasStatus(err error, code int) bool {
	response, ok := errors.AsType[*responseError](err)
	return ok && response.code == code
}
