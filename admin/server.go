package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// Config configures a Server. Only Hosts may be left out.
type Config struct {
	Node Node
	Ops  *ops.Core // the operator's functions, which all entrances of the node share

	// ClientUsage returns what RL.USAGE does for a client.
	ClientUsage func(ctx context.Context, client string) ([]activity.Usage, error)

	// Access checks a user's password and returns the user's permissions. Anonymous requests have the user "".
	Access func(user, password string) Visitor
	// AuthFailed reports that Access refused a login from addr. user is untrusted input.
	AuthFailed func(user, addr string)
	// Hosts lists additional names and addresses to accept in the Host header. Loopback and the
	// server's own address are always accepted.
	Hosts []string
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

// Timeouts and limits for HTTP connections.
const (
	readHeaderTimeout = 5 * time.Second
	readTimeout       = 10 * time.Second
	writeTimeout      = time.Minute // for each write of a response
	idleTimeout       = 30 * time.Second
	maxHeaderBytes    = 16 << 10
	maxConns          = 256
)

// timedWriter limits the time of each write. http.Server.WriteTimeout would also count the wait for the cluster,
// and then drop the response. A browser repeats such a POST unasked, until a majority is back to store it.
type timedWriter struct{ http.ResponseWriter }

// Write implements io.Writer.
func (w timedWriter) Write(b []byte) (int, error) {
	w.renewDeadline()
	return w.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (w timedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w timedWriter) renewDeadline() {
	deadline := time.Now().Add(writeTimeout)                     //nolint:forbidigo // a socket needs the real time, not the node's date
	_ = http.NewResponseController(w).SetWriteDeadline(deadline) // fails only if the client has disconnected
}

// Server is the admin HTTP server of one node.
type Server struct {
	cfg      Config
	ops      *ops.Core // a copy of Config.Ops, with the functions that only this server sets
	http     *http.Server
	template *template.Template // of the status page
	history  samples
	refused  refusals
	turn     chan struct{} // full while a request with a large body runs

	warnings atomic.Pointer[cachedWarnings]

	ctx     context.Context // ends when Shutdown is called
	stop    context.CancelFunc
	sampler sync.WaitGroup // the goroutine that fills history
}

// New returns a Server. Call Serve to start it.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, ops: new(*cfg.Ops), template: parseTemplates(), turn: make(chan struct{}, 1)}
	s.ops.Ready = cfg.Node.Ready
	s.ops.ReadOnly = s.refuseOnGateway
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.http = &http.Server{
		Handler:           s.guard(s.routes()),
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		BaseContext:       func(net.Listener) context.Context { return s.ctx },
		ErrorLog:          slog.NewLogLogger(s.ops.Log.Handler(), slog.LevelDebug),
	}
	return s
}

// Serve accepts connections on ln, which may be a TLS listener. It closes ln when it returns. After
// Shutdown it returns http.ErrServerClosed.
func (s *Server) Serve(ln net.Listener) error {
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

// refuseOnGateway fails on a gateway, from which members accept no changes.
func (s *Server) refuseOnGateway() error {
	cluster := s.cfg.Node.Snapshot().Cluster
	if cluster.Mode != "gateway" {
		return nil
	}
	var members []string
	for _, m := range cluster.Members {
		members = append(members, display.Readable(strings.TrimSuffix(m.Name+" at "+m.Addr, " at ")))
	}
	return fmt.Errorf("a gateway cannot block, unblock or reset; use the --admin-addr of a member (%s)",
		cmp.Or(strings.Join(members, ", "), "none is known yet"))
}
