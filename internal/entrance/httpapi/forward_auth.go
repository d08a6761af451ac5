package httpapi

import (
	"errors"
	"net/http"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/entrance/access"
	"github.com/rlserver/rlserver/internal/entrance/httpresult"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
)

// forwardAuth decides a visitor's request for a proxy, which may pass the reply on to the visitor.
// Proxies can be set to let requests through after a 503, so no input may cause that status.
func (s *Server) forwardAuth(c *call, w http.ResponseWriter, r *http.Request) (int, error) {
	if r.ContentLength != 0 {
		skipBody(w) // nginx can announce the visitor's body without sending it
	}
	user, err := s.authenticate(c, r, access.Check)
	if err != nil {
		return 0, s.refuseProxy(r, err)
	}
	if err := c.query.parse(r.URL.RawQuery); err != nil {
		return 0, err
	}
	c.maxKey = s.cfg.Engine.Config().MaxKey
	if err := c.describeVisitor(r); err != nil {
		return 0, err
	}
	if err := access.CheckKey(user, "client", c.req.About.Client); err != nil {
		return 0, s.refuseProxy(r, err)
	}
	if !c.req.About.Address.IsValid() {
		s.warnWithoutAddress(r)
	}
	result, err := s.cfg.Engine.Check(s.ctx, &c.req.About, limit.Request{Cost: c.query.cost})
	if err != nil {
		return 0, s.checkError(err)
	}

	d, from := httpresult.Decision(&result, now())
	httprate.WriteFields(w.Header(), &d, from)
	if !d.Allowed {
		problem := httprate.Denied(d.Policy, d.Units, d.Wait)
		problem.Status = c.query.deny
		problem.Write(w)
		return problem.Status, nil
	}
	if !awaitTurn(w, r, d.Wait) {
		// The proxy has given up, or the server stops. Close the connection, because a
		// 200 would come before the request's turn.
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(http.StatusOK)
	return http.StatusOK, nil
}

// refuseProxy logs that the proxy lacks a password or a right, and returns an error with status 500.
// A 401 would ask the visitor to log in, and a 403 would look like a denial.
func (s *Server) refuseProxy(r *http.Request, err error) error {
	s.cfg.OnRefusal.Report(r.RemoteAddr, err)
	s.cfg.Log.Error("forward-auth refused a proxy", "addr", r.RemoteAddr, "err", err)
	return errorf(http.StatusInternalServerError, "Authorization: the proxy may not ask for this decision; rlserver's log has the reason")
}

// checkError returns the error for the proxy after the engine failed. It logs a matching concurrency
// policy, because only the operator can correct that, and nginx does not show the reply.
func (s *Server) checkError(err error) error {
	bad, isField := errors.AsType[*limit.ArgError](err)
	if rule, ok := errors.AsType[*decide.RuleError](err); ok && isField && bad.Arg == "ID" {
		err = invalidf("forward-auth cannot use a concurrency limit, because it does not see a request end (policy %s)", quote(rule.Policy))
		s.cfg.Log.Error("forward-auth cannot use a policy", "err", err)
		return err
	}
	if isField && bad.Arg == "ATTR" {
		return &renamedError{err, "attr." + bad.Msg}
	}
	return withFieldNames(err)
}
