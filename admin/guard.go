package admin

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/policy/history"
	"github.com/rlserver/rlserver/report/display"
)

// refusals counts refused HTTP requests by the check that failed. A wrong password counts in both
// auth and password.
type refusals struct{ host, origin, auth, password atomic.Uint64 }

// guard passes a request to next only if its Host header names this server and it is not a
// cross-origin request. Except for changes of policies or records and the status page's forms, it must
// also be a GET or HEAD without a body. A path that lists its own methods sends its own 405.
func (s *Server) guard(next *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(untimed http.ResponseWriter, r *http.Request) {
		w := timedWriter{untimed}
		defer w.renewDeadline() // for what is still buffered
		setSecurityHeaders(w.Header())
		switch {
		case !s.hostAllowed(r):
			s.refused.host.Add(1)
			writeText(w, http.StatusForbidden, fmt.Sprintf("host %q is not one of this server's names; --admin-host adds one", r.Host))
		case !sameOrigin(r), s.postsForm(r) && !fromOwnPage(r):
			s.refused.origin.Add(1)
			writeText(w, http.StatusForbidden, "cross-origin requests are not allowed")
		case len(r.URL.Query().Get("batch")) > maxBatch:
			writeProblem(w, fmt.Errorf("batch must have at most %d bytes", maxBatch))
		case splitsClient(r): // next might redirect to a cleaned path, which would show an API key
			writeText(w, http.StatusNotFound, "not found; write each / in a client's name or API key as %2F")
		case s.changesPolicies(r), s.postsAction(r), rejectsMethod(next, r):
			next.ServeHTTP(w, r)
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			w.Header().Set("Allow", "GET, HEAD")
			writeText(w, http.StatusMethodNotAllowed, "method not allowed: use GET or HEAD; only policies, clients and Envoy's domains can be changed over HTTP")
		case r.ContentLength != 0:
			w.Header().Set("Connection", "close")
			writeText(w, http.StatusRequestEntityTooLarge, "this request must not have a body")
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// setSecurityHeaders sets the browser security headers of every response. They allow only scripts
// and styles that are loaded as files from this server.
func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "+
		"connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin") // with no-referrer, a form sends "Origin: null"
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// hostAllowed reports whether the Host header is a loopback name, the connection's local address or
// one of Config.Hosts. It ignores the port, because tunnels change it and an attacker who controls
// a DNS name can choose the port too.
func (s *Server) hostAllowed(r *http.Request) bool {
	host := hostOnly(r.Host)
	if host == "localhost" || slices.ContainsFunc(s.cfg.Hosts, func(name string) bool { return strings.EqualFold(name, host) }) {
		return true
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	if ip == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || ip == netip.IPv6Loopback() {
		return true
	}
	bound, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && bound.AddrPort().Addr().Unmap() == ip.Unmap()
}

// hostOnly returns the lower-case host part of host, host:port, [v6] or [v6]:port.
func hostOnly(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(hostport, "["), "]")
	}
	return strings.ToLower(host)
}

// sameOrigin reports false if a web page of another origin sent the request. Following a link from
// such a page is allowed.
func sameOrigin(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document"
	}
	origins := r.Header.Values("Origin")
	if len(origins) == 0 {
		return true
	}
	origin, err := url.Parse(origins[0])
	return err == nil && len(origins) == 1 &&
		(origin.Scheme == "http" || origin.Scheme == "https") && strings.EqualFold(origin.Host, r.Host)
}

// fromOwnPage reports whether a browser confirms that a page of this server sent the POST request r.
// A request without such a header is refused, because old browsers send forms to other sites that way.
func fromOwnPage(r *http.Request) bool {
	confirmed := r.Header.Get("Sec-Fetch-Site") != "" || r.Header.Get("Origin") != ""
	return confirmed && new(http.CrossOriginProtection).Check(r) == nil
}

// visitorKey is the request context key for the user's permissions, a Visitor.
type visitorKey struct{}

// visitorOf returns the permissions that require has stored in r.
func visitorOf(r *http.Request) Visitor {
	visitor, _ := r.Context().Value(visitorKey{}).(Visitor)
	return visitor
}

// require passes a request to next if its user is allowed, by its role or by rules for commands.
// Otherwise it responds with 403 to an authenticated user and with 401 to any other client.
func (s *Server) require(need rights, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		visitor, hasCredentials := s.permissions(r)
		hasRole := visitor.Role >= need.role && (visitor.Role >= RoleReader || !s.postsForm(r)) // a failed form shows the page
		switch lacked := (ops.Caller{Commands: visitor.runs}).Check(need.commands...); {
		case hasRole && lacked == nil:
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), visitorKey{}, visitor)))
		case hasCredentials && hasRole && ops.Caller{Commands: visitor.runsByRole}.Check(need.commands...) == nil:
			s.refused.auth.Add(1)
			writeText(w, http.StatusForbidden, lacked.Error())
		case hasCredentials && visitor.Role > RoleNobody:
			s.refused.auth.Add(1)
			writeText(w, http.StatusForbidden, "this user does not have permission for this request")
		default:
			s.challenge(w, r, hasCredentials, "the password of the user admin, or of another user, is required")
		}
	})
}

// challenge responds with 401, which makes a browser ask for a user name and password.
func (s *Server) challenge(w http.ResponseWriter, r *http.Request, wrongPassword bool, text string) {
	s.refused.auth.Add(1)
	if wrongPassword {
		s.recordAuthFailure(r)
	}
	w.Header().Set("WWW-Authenticate", `Basic realm="rlserver", charset="UTF-8"`)
	writeText(w, http.StatusUnauthorized, text)
}

// recordAuthFailure counts and logs a login with a wrong password or an unknown user.
func (s *Server) recordAuthFailure(r *http.Request) {
	const maxLogged = 64 // bytes of the user name to log
	user, _, _ := r.BasicAuth()
	s.refused.password.Add(1)
	s.cfg.AuthFailed(user, r.RemoteAddr)
	s.ops.Log.Warn("authentication over HTTP failed", "user", display.Readable(user[:min(len(user), maxLogged)]), "addr", r.RemoteAddr)
}

// permissions returns what the sender of r may access, and whether r has Basic credentials. A
// request from another machine may change something only if Config.Access has checked its credentials.
func (s *Server) permissions(r *http.Request) (v Visitor, hasCredentials bool) {
	user, password, hasCredentials := r.BasicAuth()
	switch {
	case hasCredentials && user == "":
		// Deny credentials with an empty user name, which Config.Access would treat as anonymous.
		return Visitor{}, true
	case hasCredentials:
		if v = s.cfg.Access(user, password); v.LoggedIn != nil {
			v.LoggedIn(r.RemoteAddr)
		}
		return v, true
	default:
		v = s.cfg.Access("", "")
	}
	if !fromLoopback(r) {
		v.Role = min(v.Role, RoleReader)
		v.ManagesRecords = false
		full := v
		v.CommandRule = func(command string) (allowed, ok bool) { return false, !full.runs(command) }
	}
	return v, hasCredentials
}

// fromLoopback reports whether r came from a loopback address.
func fromLoopback(r *http.Request) bool {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && peer.Addr().Unmap().IsLoopback()
}

// maxBatch is the length in bytes of the longest query parameter batch; see history.Origin.
const maxBatch = 64

// caller returns the sender of a request that require has passed.
func (s *Server) caller(r *http.Request) ops.Caller {
	visitor := visitorOf(r)
	c := ops.Caller{
		User: "default", Addr: r.RemoteAddr, Entrance: history.HTTP, Batch: r.URL.Query().Get("batch"),
		Commands: visitor.runs, Patterns: visitor.Sees,
	}
	if user, _, ok := r.BasicAuth(); ok {
		c.User = user
	}
	return c
}

// runs reports whether v may do a command's work, by an ACL rule +command or -command, or else by its role.
func (v Visitor) runs(command string) bool {
	if v.CommandRule != nil {
		if allowed, ok := v.CommandRule(command); ok {
			return allowed
		}
	}
	return v.runsByRole(command)
}

func (v Visitor) runsByRole(command string) bool {
	needed := acl.CategoriesOf(command)
	if command == "rl.usage" || command == ops.ReadCategory { // RL.USAGE is in @decide, for which there is no role
		needed = []acl.Category{acl.CategoryRead}
	}
	return v.Role >= RoleAdmin ||
		v.Role >= RoleReader && slices.Contains(needed, acl.CategoryRead) ||
		v.ManagesRecords && slices.Contains(needed, acl.CategoryClients)
}

// rights is what a route needs.
type rights struct {
	role     Role     // set if the route does more than its commands, so that a rule +command cannot open it
	commands []string // whose work it does
}

func mayRun(commands ...string) rights { return rights{commands: commands} }
func mayDo(action ops.Action) rights   { return mayRun(action.Commands()...) }
func (n rights) as(role Role) rights   { return rights{role, n.commands} }
