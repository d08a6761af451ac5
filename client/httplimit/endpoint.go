package httplimit

import (
	"cmp"
	"net/http"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/internal/uri"
	"github.com/rlserver/rlserver/internal/httprate"
	"github.com/rlserver/rlserver/internal/urlpath"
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
		normalized, unclean, err := uri.Parse(r.Method + " " + cmp.Or(r.URL.EscapedPath(), "/"))
		request.URI = uri.Of(normalized, unclean)
		return err
	case rule.Endpoint == nil && urlpath.Unclean(r.URL.EscapedPath()) && !urlpath.Unclean(request.Endpoint):
		// Cleaning has made /admin/../health look like /health, which an exemption may name. Only a
		// URI can tell the server the difference.
		request.URI, request.Endpoint = uri.Of(request.Endpoint, true), ""
	}
	return nil
}

// endpoint is the default Rule.Endpoint.
func endpoint(r *http.Request) string {
	return urlpath.Endpoint(r.Method, r.URL.EscapedPath())
}
