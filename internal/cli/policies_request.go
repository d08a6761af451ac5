package cli

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/internal/system"
	"github.com/rlserver/rlserver/policy"
)

// maxResponse is the size limit of a response body, in bytes.
const maxResponse = 256 << 20

// request is an HTTP request for the resource of an adminClient.
type request struct {
	method   string
	path     string // if not empty, the route to call instead of the resource
	query    url.Values
	body     []byte
	bodyType string // if not empty, the Content-Type of body
	apiKey   string // if not empty, the key that stands for the subject's client
	changes  bool   // the request may change the resource

	wantType string // if not empty, the Content-Type that a 200 response must have
}

// do sends a request and returns the body of a 200 response. Errors include advice for the user.
// They wrap policy.ErrOutcomeUnknown if the server may have changed the resource.
func (r *adminClient) do(ctx context.Context, q request) ([]byte, error) {
	if q.path != "" {
		r = r.at(q.path)
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	sent := &upload{rest: bytes.NewReader(q.body)}
	req, err := r.newRequest(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(q.body) > 0 {
		req.Body, req.ContentLength = sent, int64(len(q.body))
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
		return nil, r.unknownIf(q.changes && sent.complete.Load(), noResponseError{r.transportError(err)})
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	if response.StatusCode == http.StatusUnauthorized && len(r.passwords) > 1 {
		// A server up to 0.2.0 counts the line end in its environment as part of the password.
		other := *r
		other.passwords = r.passwords[1:]
		return other.do(ctx, q)
	}
	if response.StatusCode != http.StatusOK {
		return nil, r.unknownIf(q.changes && sent.complete.Load() && !nothingChanged(response), r.statusError(response, text))
	}
	if err != nil {
		return nil, r.unknownIf(q.changes, r.transportError(err))
	}
	if q.wantType != "" && response.Header.Get("Content-Type") != q.wantType {
		return nil, r.unexpectedResponse(q.changes)
	}
	return text, nil
}

// newRequest returns q with the user's credentials, and without its body.
func (r *adminClient) newRequest(ctx context.Context, q request) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, q.method, r.endpoint+"?"+q.query.Encode(), http.NoBody)
	if err == nil && len(r.passwords) > 0 {
		req.SetBasicAuth(r.user, r.passwords[0])
	}
	return req, err
}

// unexpectedResponse returns the error for a 200 response whose body is not in rlserver's format.
func (r *adminClient) unexpectedResponse(changes bool) error {
	return r.unknownIf(changes, fmt.Errorf("unexpected response from %s: check that --url is the server's "+
		"--admin-addr and that the server is up to date", r.endpoint))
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

// Close implements io.Closer.
func (u *upload) Close() error { return nil }

// unknownIf wraps err in policy.ErrOutcomeUnknown if the request was sent.
func (r *adminClient) unknownIf(sent bool, err error) error {
	if !sent {
		return err
	}
	if r.ifUnknown != "" {
		return fmt.Errorf("%w: %w\n%s", policy.ErrOutcomeUnknown, err, r.ifUnknown)
	}
	return fmt.Errorf("%w: %w\nThe %s were sent and may have taken effect, or may still do so. Check with "+
		"--dry-run, or apply them again, which is safe", policy.ErrOutcomeUnknown, err, r.resource.items)
}

// transportError explains why a request got no response, with advice for the user.
func (r *adminClient) transportError(err error) error {
	if outer, ok := errors.AsType[*url.Error](err); ok {
		// Unwrap the url.Error, because the messages below already name the URL.
		err = outer.Err
	}
	hint := ""
	alert, isNet := errors.AsType[*net.OpError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s: no answer within %s (--timeout)", r.endpoint, r.timeout)
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("%s: interrupted before the response arrived", r.endpoint)
	case unverified:
		hint = ": set --ca to the CA file for the server's certificate"
	case isNet && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate"):
		hint = ": the server requires a client certificate from a CA that it trusts: set --cert and --key"
	case errors.Is(err, http.ErrSchemeMismatch):
		hint = ": --url must begin with http:// unless the server has --admin-tls"
	case errors.Is(err, system.ErrConnRefused):
		hint = ": is the server running, and is --url its --admin-addr?"
	}
	return fmt.Errorf("%s: %w%s", r.endpoint, err, hint)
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
func (r *adminClient) statusError(response *http.Response, text []byte) error {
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
	case status == http.StatusUnauthorized && len(r.passwords) == 0:
		hint = fmt.Sprintf(": set --user, and --password-file or %s in the environment", adminPasswordVariable)
	case status == http.StatusUnauthorized:
		hint = fmt.Sprintf(": the server rejects user %q with this password", r.user)
	case status == http.StatusForbidden:
		hint = " (" + r.resource.rights + ")"
	case status == http.StatusNotFound && problem.Detail != "": // the route exists, and has said what is missing
	case status == http.StatusNotFound || status == http.StatusMethodNotAllowed:
		hint = ": check that --url is the server's --admin-addr and that the server is up to date"
	case status == http.StatusServiceUnavailable:
		hint = "; try again"
	case status >= http.StatusMultipleChoices && status < http.StatusBadRequest:
		hint = fmt.Sprintf(": redirects are not followed; you may need to point --url at the server of %q", response.Header.Get("Location"))
	}
	return &responseError{response.StatusCode, fmt.Sprintf("%s answers %d: %s%s", r.endpoint, response.StatusCode, detail, hint)}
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
