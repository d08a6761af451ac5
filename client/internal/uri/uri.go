// Package uri converts between what a visitor sent and the endpoints that the client's caches hold.
package uri

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// ErrTooLong refuses an endpoint of more than httprate.MaxEndpoint bytes.
var ErrTooLong = fmt.Errorf("must have a method and a path of at most %d bytes", httprate.MaxEndpoint)

// ErrPath refuses a path that is malformed, or that applications read in different ways.
var ErrPath = errors.New("has a path that is refused")

// The server's refusals of a URI that Parse accepts. Only the server knows which parts policies read.
var (
	ErrAmbiguous = errors.New("the path or the query is ambiguous")
	ErrLongQuery = errors.New("the query is too long")
)

// Parse returns the endpoint that the server makes of "METHOD target" or a target. If the server also tries
// other paths, the endpoint has the path as it was sent, and asSent is true. An error wraps ErrTooLong or ErrPath.
func Parse(text string) (endpoint string, asSent bool, err error) {
	method, t, err := normalize(text)
	if len(t.Sent) > 0 {
		return method + t.Escaped, true, nil
	}
	return t.Endpoint, false, err
}

// normalize also returns the endpoint's method with its space, or "".
func normalize(text string) (method string, _ urlpath.Target, _ error) {
	method, target := urlpath.CutMethod(text)
	t, bad := urlpath.Normalize(strings.ToUpper(method), target, true)
	if bad != nil {
		return "", urlpath.Target{}, fmt.Errorf("%w: it %s %.100q", ErrPath, bad.Problem, bad.Text)
	}
	if method == "" {
		t.Endpoint = t.Endpoint[len(" "):]
	} else {
		method = t.Endpoint[:strings.IndexByte(t.Endpoint, ' ')+1]
	}
	if len(t.Endpoint) > httprate.MaxEndpoint {
		return "", urlpath.Target{}, fmt.Errorf("%w, got %d", ErrTooLong, len(t.Endpoint))
	}
	return method, t, nil
}

// Of returns the URI to send for a result of Parse and a query, which may be empty.
func Of(endpoint string, asSent bool, query string) string {
	if !asSent {
		endpoint = strings.ReplaceAll(endpoint, "#", "%23")
	}
	if query == "" {
		return endpoint
	}
	return endpoint + "?" + query
}

// Endpoints returns all endpoints that the server tries for a URI that Parse accepts, the normalized one first.
func Endpoints(text string) []string {
	method, t, _ := normalize(text)
	all := []string{t.Endpoint}
	for _, path := range t.Sent {
		all = append(all, method+path)
	}
	return all
}

// Shortest returns that one of Endpoints which ignores the most.
func Shortest(text string) string {
	return slices.MinFunc(Endpoints(text), func(a, b string) int { return len(a) - len(b) })
}

// Folded returns the forms that endpoint shares with its other spellings, one for each reading that
// it needs. The first ignores the most, and the last the least. There is at least one.
func Folded(endpoint string) []string {
	start := strings.IndexByte(endpoint, '/')
	if start < 0 {
		return []string{endpoint}
	}
	path := []byte(endpoint[start:])
	forms := make([]string, urlpath.Distinct(path))
	for i := range forms {
		forms[i] = endpoint[:start] + strings.ToLower(string(urlpath.Reading(i).Append(nil, path)))
	}
	return forms
}
