package httplimit

import (
	"errors"
	"net/http"

	"github.com/rlserver/rlserver/internal/httprate"
)

var errLongPath = errors.New("path too long for a policy check")

// endpoint is the default Rule.Endpoint.
func endpoint(r *http.Request) string {
	return httprate.Endpoint(r.Method, r.URL.EscapedPath())
}
