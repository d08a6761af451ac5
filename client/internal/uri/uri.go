// Package uri converts between what a visitor sent and the endpoints that the client's caches hold.
package uri

import (
	"errors"
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/internal/httprate"
	"github.com/rlserver/rlserver/internal/urlpath"
)

// ErrTooLong refuses an endpoint of more than httprate.MaxEndpoint bytes.
var ErrTooLong = fmt.Errorf("must have a method and a path of at most %d bytes", httprate.MaxEndpoint)

// ErrPath refuses a path that is malformed, or that applications read in different ways.
var ErrPath = errors.New("has a path that is refused")

// Parse returns the endpoint that the server makes of "METHOD target" or a target, and whether the path
// is too unclean for an exemption. An error wraps ErrTooLong or ErrPath.
func Parse(text string) (endpoint string, unclean bool, err error) {
	method, target := urlpath.CutMethod(text)
	endpoint, unclean, bad := urlpath.Normalize(strings.ToUpper(method), target, true)
	if bad != nil {
		return "", false, fmt.Errorf("%w: it %s %.100q", ErrPath, bad.Problem, bad.Text)
	}
	endpoint = strings.TrimPrefix(endpoint, " ")
	if len(endpoint) > httprate.MaxEndpoint {
		return "", false, fmt.Errorf("%w, got %d", ErrTooLong, len(endpoint))
	}
	return endpoint, unclean, nil
}

// Of returns a short URI that the server normalizes to endpoint, a result of urlpath.Endpoint. If
// unclean is true, the server also finds the URI's path unclean.
func Of(endpoint string, unclean bool) string {
	if unclean && !urlpath.Unclean(endpoint) {
		endpoint = strings.Replace(endpoint, "/", "//", 1)
	}
	return strings.ReplaceAll(endpoint, "#", "%23")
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
