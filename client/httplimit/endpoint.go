package httplimit

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/internal/uri"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// setPath sets the Endpoint or the URI of request. It uses the path that a Go router sees, which can
// differ from r.RequestURI. An error wraps uri.ErrTooLong or uri.ErrPath.
func (rule *Rule) setPath(request *client.Request, r *http.Request) error {
	if rule.Endpoint != nil {
		request.Endpoint = rule.Endpoint(r) // together with URI, the client refuses it
	} else if !rule.URI {
		request.Endpoint = endpoint(r)
	}
	switch {
	case len(request.Endpoint) > httprate.MaxEndpoint:
		return uri.ErrTooLong
	case rule.URI:
		parsed, asSent, err := uri.Parse(sentURI(r))
		request.URI = uri.Of(parsed, asSent)
		return err
	case rule.Endpoint == nil && urlpath.Unclean(r.URL.EscapedPath()) && cleans(r):
		// Cleaning makes /admin/../health look like /health, but not every router cleans. Only a URI
		// tells the server both paths.
		request.URI, request.Endpoint = sentURI(r), ""
		if _, _, err := uri.Parse(request.URI); err != nil {
			// Rule.check asks about the cleaned path, and then refuses the request.
			request.URI = strings.Replace(uri.Of(endpoint(r), false), "/", "//", 1)
			_, _, err = uri.Parse(request.URI)
			return err
		}
	}
	return nil
}

// sentURI returns the method and the path of r, with its escapes and dot segments.
func sentURI(r *http.Request) string { return r.Method + " " + cmp.Or(r.URL.EscapedPath(), "/") }

// cleans reports whether endpoint removes a slash or a segment from the path of r.
func cleans(r *http.Request) bool {
	_, path, _ := strings.Cut(endpoint(r), " ")
	return path != urlpath.Decode(r.URL.EscapedPath())
}

// endpoint is the default Rule.Endpoint.
func endpoint(r *http.Request) string {
	return urlpath.Endpoint(r.Method, r.URL.EscapedPath())
}
