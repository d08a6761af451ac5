package httpapi

import (
	"net/http"
	"strings"

	"github.com/rlserver/rlserver/internal/entrance/access"
	"github.com/rlserver/rlserver/internal/entrance/forwardauth"
)

// forwardAuthRoute is the route's name for Config.OnReply.
const forwardAuthRoute = "forward-auth"

// forwardAuth decides a visitor's request for a proxy, which may pass the reply on to the visitor.
func (s *Server) forwardAuth(c *call, w http.ResponseWriter, r *http.Request) (int, error) {
	admit(r)
	if r.ContentLength != 0 {
		skipBody(w) // nginx can announce the visitor's body without sending it
	}
	if ignoresBody(r) {
		w = withoutBody{w}
	}
	c.envelope = envelope{s, c, r}
	status, wait, err := s.decider.Answer(s.ctx, w, &c.envelope)
	if status != http.StatusOK {
		return status, err
	}
	if !awaitTurn(w, r, wait) {
		// The proxy has given up, or the server stops. Close the connection, because a
		// 200 would come before the request's turn.
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(http.StatusOK)
	return http.StatusOK, nil
}

// ignoresBody recognizes the nginx example of the releases up to 0.5.0, which asks with GET. nginx shows nobody
// the body of a denial, and closes the connection if there is one. Other callers must get the body.
func ignoresBody(r *http.Request) bool {
	return r.Host == "rlserver" && r.Header["User-Agent"] == nil && strings.Contains(r.URL.RawQuery, "&deny=403")
}

// withoutBody drops the body of a reply.
type withoutBody struct{ http.ResponseWriter }

// Write implements http.ResponseWriter.
func (withoutBody) Write(p []byte) (int, error) { return len(p), nil }

// envelope is a forward-auth request. Its parameters are in the query.
type envelope struct {
	s *Server
	c *call
	r *http.Request
}

// Login implements forwardauth.Envelope.
func (e *envelope) Login() (access.User, error) { return e.s.login(e.c, e.r) }

// RemoteAddr implements forwardauth.Envelope.
func (e *envelope) RemoteAddr() string { return e.r.RemoteAddr }

// Header implements forwardauth.Envelope.
func (e *envelope) Header(name string) (values string, count int) {
	if name == "Host" && e.r.Host != "" { // net/http removes it from r.Header
		return e.r.Host, 1
	}
	all := e.r.Header[name]
	return strings.Join(all, ","), len(all)
}

// ReadParams implements forwardauth.Envelope.
func (e *envelope) ReadParams(p *forwardauth.Params) error { return p.ReadQuery(e.r.URL.RawQuery) }
