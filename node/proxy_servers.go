package node

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/proxy/httpapi"
	"github.com/rlserver/rlserver/proxy/intake"
	"github.com/rlserver/rlserver/proxy/token"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/resp/server"
)

// Envoy is the part of *envoy.Server that a node uses. This package does not import package envoy, so that a
// program that embeds a node does not link gRPC.
type Envoy interface {
	protocolServer
	// JSON answers the body of POST /json.
	JSON(ctx context.Context, user access.User, body io.Reader, size int64) (status int, reply []byte, err error)
	// Answers returns the counts of answers, sorted by domain and rule.
	Answers() []envoyconfig.AnswerCount
}

// protocolServer is an HTTP or gRPC server.
type protocolServer interface {
	// Serve accepts connections until Shutdown.
	Serve(l net.Listener) error
	// Shutdown waits for the requests in flight. If ctx ends first, it closes their connections.
	Shutdown(ctx context.Context) error
}

// proxyPort is --http-addr or --grpc-addr, with its server and its counters.
type proxyPort struct {
	protocol string         // "http" or "grpc", as in the names of the flags
	listener net.Listener   // nil if the address is not set
	server   protocolServer // may be nil
	intake   *intake.Intake

	authFailures, handshakeFailures atomic.Uint64
}

// proxyServers holds the servers that decide for proxies and other HTTP or gRPC callers.
type proxyServers struct {
	http, grpc proxyPort
	envoy      Envoy // serves gRPC and POST /json; nil if neither is served
}

func (p *proxyServers) ports() []*proxyPort { return []*proxyPort{&p.http, &p.grpc} }

// listenForProxies opens --http-addr and --grpc-addr. The caller must shut n.proxies down, even after an error.
func (n *Node) listenForProxies(ctx context.Context) (err error) {
	p := &n.proxies
	p.http.protocol, p.grpc.protocol = "http", "grpc"
	p.http.intake, p.grpc.intake = intake.New(false, yield.ToSockets), intake.New(true, yield.ToSockets)
	if p.http.listener, err = n.listen(ctx, "http-addr", n.cfg.HTTPAddr); err != nil {
		return err
	}
	p.grpc.listener, err = n.listen(ctx, "grpc-addr", n.cfg.GRPCAddr)
	return err
}

// newProxyServers creates the servers for the open listeners. They accept no connection until
// Node.run calls serve.
func (n *Node) newProxyServers() error {
	p := &n.proxies
	if p.grpc.listener != nil && n.opts.NewEnvoy == nil {
		return errors.New("--grpc-addr needs Options.NewEnvoy")
	}
	if p.http.listener == nil && p.grpc.listener == nil {
		return nil
	}
	n.tokens = n.newVerifier()
	c := httpapi.Config{
		Engine: n.engine, Tokens: n.tokens, Ready: n.stats.Ready, Log: n.log,
		OnReply:        func(route string, status int) { n.stats.replies.add(replyKind{route, status}) },
		OnRefusal:      n.refusalsOf(&p.http),
		OnMistake:      n.noteMistake,
		CommandTimeout: func() time.Duration { return n.server.tuning.Load().CommandTimeout },
		WriteTimeout:   func() time.Duration { return n.server.tuning.Load().WriteTimeout },
	}
	if n.opts.NewEnvoy != nil {
		forEnvoy := c.Config
		forEnvoy.Domains = n.domains.View
		forEnvoy.Access = n.guard(&p.grpc, n.cfg.GRPCTLS, "h2", "")
		forEnvoy.OnRefusal = n.refusalsOf(&p.grpc)
		forEnvoy.MaxConnectionAge = n.cfg.GRPCMaxAge
		p.envoy = n.opts.NewEnvoy(forEnvoy)
		p.grpc.server, c.Envoy = p.envoy, p.envoy.JSON
	}
	c.Access = n.guard(&p.http, n.cfg.HTTPTLS, "http/1.1", httpRefusal)
	p.http.server = httpapi.New(c)
	return nil
}

// guard wraps the port's listener for the connection limits and, if secure is set, for TLS with the
// protocol name alpn. It returns the check of the port's callers. A connection without TLS that
// exceeds a limit receives refusal.
func (n *Node) guard(port *proxyPort, secure bool, alpn, refusal string) access.Func {
	if secure {
		refusal = ""
	}
	flag := port.flag()
	limited := &limitedListener{
		Listener:  port.listener,
		intake:    port.intake,
		watch:     n.watchPort(port, secure),
		admit:     func(conn net.Conn) *server.Guest { return n.sockets.Admit(conn, server.Reason(port.protocol), refusal) },
		protected: func() bool { return n.users.Current().Protected() },
		failed: func(err error) {
			n.stats.acceptErrors.Add(1)
			n.log.Error("cannot accept connections", "listener", flag, "err", err)
		},
	}
	if port.listener != nil {
		port.listener = limited
	}
	if secure {
		failed := func(addr string, err error) {
			port.handshakeFailures.Add(1)
			limited.watch.failed(addr, err)
			n.log.Warn("TLS handshake failed", "listener", flag, "addr", addr, "err", handshakeError(err))
		}
		port.listener = httpsListener{tls.NewListener(limited, n.cfg.ServerTLS(alpn)), limited.watch.tlsFlag, n.cfg.HandshakeTimeout, failed, limited.watch}
	}
	logFailure := func(user, addr string) {
		port.authFailures.Add(1)
		n.log.Warn("authentication failed", "listener", flag, "user", oneLine(user), "addr", addr)
	}
	return basicAuth{
		users: n.users.Current, anonymous: n.cfg.AnonymousProxies,
		succeeded: limited.authenticated, failed: logFailure, spare: n.spareLoginsAt("on --" + port.flag()),
	}.check
}

// flag returns the name of the flag that sets the port's address.
func (p *proxyPort) flag() string { return p.protocol + "-addr" }

// serve accepts connections in the background. For each listener that stops, ended
// receives an error.
func (p *proxyServers) serve(tasks *sync.WaitGroup, ended chan<- error) {
	for _, port := range p.ports() {
		if port.listener != nil {
			tasks.Go(func() {
				if err := port.server.Serve(port.listener); err != nil {
					ended <- fmt.Errorf("--%s: %w", port.flag(), err)
				}
			})
		}
	}
}

// shutdown closes the listeners, and lets the requests in flight finish until ctx ends. It can be
// called again.
func (p *proxyServers) shutdown(ctx context.Context) error {
	var stopping sync.WaitGroup
	errs := make([]error, len(p.ports()))
	for i, port := range p.ports() {
		stopping.Go(func() {
			if port.server != nil {
				errs[i] = port.server.Shutdown(ctx)
			}
			if port.listener != nil {
				_ = port.listener.Close() // the server has closed it, unless it never served
			}
		})
	}
	stopping.Wait()
	return errors.Join(errs...)
}

// newVerifier returns nil without --jwks.
func (n *Node) newVerifier() *token.Verifier {
	settings := n.cfg.Tokens
	if settings.Keys == "" {
		return nil
	}
	return token.New(token.Config{
		Keys: settings.Keys, Issuer: settings.Issuer, Audiences: settings.Audiences(),
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: n.opts.Platform.Dial, DisableKeepAlives: true},
		Now:       func() time.Time { return time.Unix(0, n.now()) },
	})
}

// followKeys fetches the provider's keys until ctx ends. It waits for the first attempt, but at most for
// startGrace, so that a restart does not count signed-in users by their addresses.
func (n *Node) followKeys(ctx context.Context) {
	if n.tokens == nil {
		return
	}
	first, tried := context.WithCancel(ctx)
	defer tried()
	n.tasks.Go(func() {
		n.tokens.Follow(ctx, func(err error) {
			if err != nil {
				n.log.Warn("cannot fetch the keys of --jwks", "err", err)
			}
			tried()
		})
	})
	background.Sleep(first, startGrace)
}

// basicAuth checks the callers of an HTTP or gRPC listener against the users of Redis clients. It
// caches nothing, so reloaded users apply to the next request.
type basicAuth struct {
	users     func() *acl.Users
	anonymous bool // --anonymous-proxies
	succeeded func(remoteAddr func() string)
	failed    func(user, addr string)
	spare     spareObserver
}

// maxLoggedName is the maximum length in bytes of the user name in the log of a failed login.
const maxLoggedName = 64

// check implements access.Func.
func (a basicAuth) check(authorization string, remoteAddr func() string) (access.User, error) {
	users := a.users()
	user := users.Initial()
	open := user != nil && caller{user}.decides()
	switch {
	case a.anonymous && authorization == "" && !open:
		a.succeeded(remoteAddr)
		return anonymousProxy{}, nil
	case user != nil && authorization == "":
	case !open:
		var err error
		if user, err = a.login(users, authorization, remoteAddr); err != nil {
			return nil, err
		}
	case users.HasCommandRules():
		// A user may have other commands than default. But the header may also be a visitor's own,
		// so a wrong one is no error.
		if name, password, ok := parseBasic(authorization); ok {
			named, _ := users.Authenticate(name, password)
			user = cmp.Or(named, user)
		}
	}
	a.succeeded(remoteAddr)
	if user.UsedSpare() {
		a.spare(user, remoteAddr())
	}
	if !open && !(caller{user}).decides() {
		reason := access.Reason{User: user.Name, Why: access.NoDecide}
		return nil, reason.Errorf("%w: Authorization: the user %q lacks @decide", access.ErrForbidden, user.Name)
	}
	return caller{user}, nil
}

// login returns the user that an Authorization header names.
func (a basicAuth) login(users *acl.Users, authorization string, remoteAddr func() string) (*acl.User, error) {
	name, password, ok := parseBasic(authorization)
	if !ok {
		reason := access.Reason{Why: access.NoPassword}
		return nil, reason.Errorf("%w: Authorization must be Basic, with user:password in base64", access.ErrUnauthenticated)
	}
	user, ok := users.Authenticate(name, password)
	if !ok {
		a.failed(string(name[:min(len(name), maxLoggedName)]), remoteAddr())
		reason := failedLogin(users, string(name))
		return nil, reason.Errorf("%w: Authorization: wrong user or password, or the user is disabled", access.ErrUnauthenticated)
	}
	return user, nil
}

// caller implements access.User. It has one pointer, so that it becomes an interface without an allocation.
type caller struct{ user *acl.User }

// Name implements access.User.
func (c caller) Name() string { return c.user.Name }

// Reaches implements access.User.
func (c caller) Reaches(key []byte) bool { return c.user.Reaches(key) }

// Runs implements access.User.
func (c caller) Runs(command string) bool {
	if allowed, ok := c.user.CommandRule(command); ok {
		return allowed
	}
	return c.user.Runs(acl.CategoryDecide)
}

func (c caller) decides() bool {
	return c.Runs(access.Check) || c.Runs(access.Allow) || c.Runs(access.Usage) || c.Runs(access.Refund)
}

// anonymousProxy is a caller without a password that --anonymous-proxies admits. It may only ask the policies
// and Envoy's domains, so it cannot refund or choose a limit.
type anonymousProxy struct{}

// Name implements access.User. No user of an ACL file has a space in its name.
func (anonymousProxy) Name() string { return "anonymous proxy" }

// Reaches implements access.User.
func (anonymousProxy) Reaches([]byte) bool { return true }

// Runs implements access.User.
func (anonymousProxy) Runs(command string) bool { return command == access.Check }

// parseBasic reads the value of an Authorization header. An empty name means the default user, as
// in a Redis URL.
func parseBasic(authorization string) (name, password []byte, ok bool) {
	scheme, encoded, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(scheme, "Basic") {
		return nil, nil, false
	}
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	if err != nil {
		return nil, nil, false
	}
	name, password, ok = bytes.Cut(decoded, []byte(":"))
	if len(name) == 0 {
		name = []byte(acl.UserDefault)
	}
	return name, password, ok
}

func opennessOf(users *acl.Users) activity.Openness {
	switch {
	case users.Protected():
		return activity.OpenForNothing
	case users.Initial().Runs(acl.CategoryAdmin):
		return activity.OpenForChanges
	}
	return activity.OpenForUse
}
