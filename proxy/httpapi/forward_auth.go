package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/proxy/forwardauth"
)

// forwardAuthRoute is the route's name for Config.OnReply.
const forwardAuthRoute = "forward-auth"

// forwardAuth decides a visitor's request for a proxy, which may pass the reply on to the visitor.
func (s *Server) forwardAuth(c *call, w http.ResponseWriter, r *http.Request) (int, error) {
	admit(r)
	if r.ContentLength != 0 {
		skipBody(w) // nginx can announce the visitor's body without sending it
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

// envelope is a forward-auth request. Its parameters are in the query.
type envelope struct {
	s *Server
	c *call
	r *http.Request
}

// Login implements forwardauth.Envelope.
func (e *envelope) Login(header string) (access.User, error) {
	user, err := e.s.login(e.c, e.r, header)
	if err != nil && header == forwardauth.ProxyLogin {
		return nil, fmt.Errorf("the parameters read the visitor's Authorization, so the proxy's own must be in %s: %w", header, err)
	}
	return user, err
}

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
