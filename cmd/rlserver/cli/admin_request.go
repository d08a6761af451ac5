package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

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
