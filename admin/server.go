package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"

	"github.com/rlserver/rlserver/internal/format/backup"
	"github.com/rlserver/rlserver/internal/format/envoyconfig"
	"github.com/rlserver/rlserver/internal/ops"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/policy"
)

// Config configures a Server. Node, Now and Log are required.
type Config struct {
	Node Node
	Now  func() int64 // Unix nanoseconds
	Log  *slog.Logger

	Policies Policies // nil disables the policy API
	// Records changes client records and grants. If it or Policies is nil, /v1/clients is not served.
	Records policy.RecordStore
	// Domains holds the configuration for Envoy's calls. If it or Policies is nil, /v1/envoy is
	// not served.
	Domains envoyconfig.Store
	// Activity gathers the traffic of all nodes. If it is nil, the status page shows only this node.
	Activity activity.Source
	// Clients answers the status page's search. If it or Policies is nil, the page has no search box
	// and changes nothing.
	Clients Clients
	// Buckets lets the search find keys of RL.ALLOW, Envoy's callers and buckets without a client. It may
	// be nil. Its type is internal and may change.
	Buckets bucketname.Store
	// Usage returns a page of the buckets of a policy or a shared bucket, from all nodes. from is "" or
	// the Next of a page. If it is nil, /v1/usage is not served.
	Usage func(ctx context.Context, name, from string) (activity.UsagePage, error)
	// Backups reaches the buckets of all nodes. It needs Policies, Records and Domains. If it is nil,
	// /v1/backup and /v1/restore are not served.
	Backups backup.Cluster
	// ClientUsage returns what RL.USAGE does for a client. If it is nil, the status page lists clients
	// without their usage.
	ClientUsage func(ctx context.Context, client string) ([]activity.Usage, error)

	// Access checks a user's password and returns the user's permissions. Anonymous requests have
	// the user "". If Access is nil, no login is required and Serve accepts only loopback
	// listeners.
	Access func(user, password string) Visitor
	// AuthFailed reports that Access refused a login from addr. user is untrusted input. It may be nil.
	AuthFailed func(user, addr string)
	// Hosts lists additional names and addresses to accept in the Host header. Loopback and the
	// server's own address are always accepted.
	Hosts []string

	// Ops is for this module's servers, whose entrances share the operator's functions. Its type is internal,
	// and other programs leave it nil. It replaces Policies, Records, Domains, Clients, Buckets, Usage and Backups.
	Ops *ops.Core
}

// Visitor holds the permissions of an HTTP user.
type Visitor struct {
	Role Role
	Sees func(key string) bool // reports whether the user may see a key; nil allows all keys
	// ManagesRecords is true for a user with @clients or @admin. Whatever its Role, it may read and
	// change the records and grants of the clients that it sees. RoleReader may only read them.
	ManagesRecords bool
	// CommandRule reports whether the ACL has +command or -command for the user, and which. Such a rule
	// overrides the fields above for the routes that do the command's work. It may be nil.
	CommandRule func(command string) (allowed, ok bool)
	// LoggedIn is told the address from which the name and password came. It may be nil.
	LoggedIn func(addr string)
}

// Role is an access level. Each role includes the permissions of the lower roles.
type Role int

// The roles, from lowest to highest.
const (
	RoleNobody Role = iota // not authenticated; may use only health checks
	RoleUser               // authenticated, but may use only health checks
	RoleReader             // may read metrics, policies and the status page
	RoleAdmin              // may also take profiles, change policies and reset clients
)

// ErrExposed is returned by Serve if the listener is not on loopback and Config.Access is nil.
var ErrExposed = errors.New("no password protects this address: only loopback can be served")

// Timeouts and limits for HTTP connections.
const (
	readHeaderTimeout = 5 * time.Second
	readTimeout       = 10 * time.Second
	writeTimeout      = 10 * time.Second
	idleTimeout       = 30 * time.Second
	maxHeaderBytes    = 16 << 10
	maxConns          = 256
)

// Server is the admin HTTP server of one node.
type Server struct {
	cfg     Config
	ops     *ops.Core
	http    *http.Server
	history samples
	own     *ownActivity // nil if the caller has set Config.Activity
	refused refusals

	warnings atomic.Pointer[cachedWarnings]

	ctx     context.Context // ends when Shutdown is called
	stop    context.CancelFunc
	sampler sync.WaitGroup // the goroutine that fills history
}

// New validates cfg and returns a Server. Call Serve to start it.
func New(cfg Config) (*Server, error) {
	var errs []error
	if cfg.Node == nil {
		errs = append(errs, errors.New("admin: no node"))
	}
	if cfg.Now == nil {
		errs = append(errs, errors.New("admin: no clock"))
	}
	if cfg.Log == nil {
		errs = append(errs, errors.New("admin: no logger"))
	}
	if cfg.Backups != nil && (cfg.Policies == nil || cfg.Records == nil || cfg.Domains == nil) {
		errs = append(errs, errors.New("admin: backups need policies, records and domains"))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg}
	if cfg.Activity == nil {
		s.own = newOwnActivity(cfg.Node, cfg.Now)
		s.cfg.Activity = s.own
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.ops = s.newCore()
	s.http = &http.Server{
		Handler:           s.guard(s.routes()),
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		BaseContext:       func(net.Listener) context.Context { return s.ctx },
		ErrorLog:          slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
	}
	return s, nil
}

// Serve accepts connections on ln, which may be a TLS listener. It closes ln when it returns. After
// Shutdown it returns http.ErrServerClosed.
func (s *Server) Serve(ln net.Listener) error {
	if s.cfg.Access == nil && !isLoopback(ln.Addr()) {
		return errors.Join(fmt.Errorf("%w: %s", ErrExposed, ln.Addr()), ln.Close())
	}
	s.sampler.Go(s.keepHistory)
	defer s.sampler.Wait()
	defer s.stop()
	return s.http.Serve(netutil.LimitListener(ln, maxConns))
}

// Shutdown stops accepting connections, ends running profiles and waits for active requests. If ctx
// ends first, it closes the remaining connections and returns ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, s.http.Close())
	}
	return err
}

// isLoopback reports whether addr is a TCP loopback address.
func isLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}
