package rlserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/reservation"
	"github.com/rlserver/rlserver/node"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/buckets"
)

// Options configures a Server. The zero value is valid.
type Options struct {
	// Dir is the data directory. Without one, a standalone node uses a temporary
	// directory that Close deletes. A cluster member needs one, and a gateway uses none.
	Dir string

	// Addr is the address for Redis clients, and AdminAddr that of the admin HTTP server.
	// An empty address opens no listener, and port 0 picks a free port.
	Addr, AdminAddr string

	// HTTPAddr is the address for the JSON API and forward-auth, or empty for none. Envoy's
	// calls (--grpc-addr and POST /json) need the rlserver command.
	HTTPAddr string

	// Flags holds any other flags of the rlserver command, such as "--max-memory=64mb"
	// or "--join=10.0.0.1:17379". They override the fields above. --log-level,
	// --log-format and --huge-pages have no effect, and --loops defaults to 0.
	Flags []string

	// Logger receives the server log. If it is nil, the log is discarded. A message that
	// repeats over ten times in a minute is summarized, as by the rlserver command.
	Logger *slog.Logger

	// MaxHold is how long the server renews a Reservation that is never ended. The
	// default is 24 hours.
	MaxHold time.Duration
}

// Server is a running node or gateway. It is safe for concurrent use.
type Server struct {
	node       *node.Node
	engine     *decide.Engine
	buckets    *buckets.Service
	dispatcher *commands.Dispatcher
	log        *slog.Logger
	stopLog    func() // writes the last summary of repeated messages
	tempDir    string // data directory that Close deletes; empty if the caller chose one
	calls      callTracker
	holds      *reservation.Group
	buffers    sync.Pool // of *requestBuffer

	noRoomLogged atomic.Int64 // Unix second in which reservation.NoRoom was last logged
}

// Start starts a server, and waits until it has joined its cluster and loaded its
// buckets. Members that wait for each other must therefore be started concurrently.
//
// ctx limits only the start; the server runs until Close. After an error, nothing is
// left open.
func Start(ctx context.Context, options Options) (*Server, error) {
	return startOn(ctx, options, node.SystemPlatform())
}

// startOn is Start with the clocks and sockets of platform.
func startOn(ctx context.Context, options Options, platform node.Platform) (*Server, error) {
	s := &Server{}
	s.log, s.stopLog = node.LimitRepeats(cmp.Or(options.Logger, slog.New(slog.DiscardHandler)).Handler())
	s.holds = newHoldGroup(options.MaxHold)
	s.calls.idle = make(chan struct{}, 1)
	s.buffers.New = func() any { return new(requestBuffer) }
	if err := s.start(ctx, &options, platform); err != nil {
		_ = s.Close() // the error from Close would only repeat err
		return nil, fmt.Errorf("rlserver: %w", err)
	}
	return s, nil
}

func (s *Server) start(ctx context.Context, options *Options, platform node.Platform) error {
	if options.MaxHold < 0 {
		return fmt.Errorf("%w: MaxHold must not be negative, got %s", ErrInvalid, options.MaxHold)
	}
	var flags []string
	for name, value := range map[string]string{"dir": options.Dir, "addr": options.Addr, "admin-addr": options.AdminAddr, "http-addr": options.HTTPAddr} {
		if value != "" {
			flags = append(flags, "--"+name+"="+value)
		}
	}
	cfg, err := config.ParseEmbedded(append(flags, options.Flags...))
	if err != nil {
		return err
	}
	switch {
	case cfg.IsSet("dir"), cfg.Cluster.IsGateway():
	case cfg.Cluster.IsMember():
		return errors.New("a cluster member needs Options.Dir: without its directory, it cannot rejoin under its name")
	default:
		if s.tempDir, err = os.MkdirTemp("", "rlserver-"); err != nil {
			return err
		}
		cfg.Cluster.Dir = s.tempDir
	}
	s.node, err = node.Start(ctx, cfg, node.Options{
		Logger: s.log, Version: moduleVersion(), Platform: platform, Hooks: node.Hooks{Drain: s.drain},
	})
	if err != nil {
		return err
	}
	s.engine, s.dispatcher = s.node.Engine(), s.node.Dispatcher()
	s.buckets = buckets.New(s.engine, nil)
	return s.node.WaitReady(ctx)
}

// drain stops renewing reservations, refuses new calls, and waits for the running ones until ctx
// ends. The node calls drain whenever it stops.
func (s *Server) drain(ctx context.Context) {
	s.holds.Tasks.Stop()
	s.calls.drain(ctx)
}

// moduleVersion returns the version of this module in the running program.
func moduleVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == "github.com/rlserver/rlserver" {
				return module.Version
			}
		}
	}
	return "(devel)"
}

// Addr returns the address for Redis clients, or "" if there is no such listener.
// With only --tls-addr, it returns that address.
func (s *Server) Addr() string { return s.node.Addr() }

// AdminAddr returns the address of the admin HTTP server, or "" if there is none.
func (s *Server) AdminAddr() string { return s.node.AdminAddr() }

// HTTPAddr returns the address of the JSON API and forward-auth, or "" if there is none.
func (s *Server) HTTPAddr() string { return s.node.HTTPAddr() }

// BusAddr returns the address that other nodes pass to --join. It is empty unless the
// server is a cluster member.
func (s *Server) BusAddr() string { return s.node.BusAddr() }

// Reload reads the password, secret, ACL and certificate files again, as the rlserver command
// does on SIGHUP. If a file has a mistake, its old contents stay in use.
func (s *Server) Reload() error { return s.node.Reload() }

// Done returns a channel that is closed when the server has stopped. Besides Close, the
// causes are the SHUTDOWN command and fatal errors, such as removal from the cluster.
// Close then returns the error.
func (s *Server) Done() <-chan struct{} { return s.node.Done() }

// Close stops the server. A member first hands its slots over. Running calls can finish
// within --drain-timeout, and later calls return ErrClosed. When Close returns, the
// buckets are saved and no goroutine, socket or file is left. It can be called again.
//
// Close does not end reservations. Their estimates stay charged, and their leases expire.
func (s *Server) Close() (err error) {
	if s.node != nil {
		err = s.node.Close()
	}
	s.holds.Tasks.Wait()
	s.stopLog()
	if s.tempDir != "" {
		err = errors.Join(err, os.RemoveAll(s.tempDir))
	}
	return err
}

// callTracker lets a stopping node wait for running calls, so that its final snapshot
// contains their charges.
type callTracker struct {
	running atomic.Int64
	closed  atomic.Bool
	idle    chan struct{} // receives a value when the last call ends after closed was set
}

// begin reports whether a call may run. If so, the caller must call end.
func (t *callTracker) begin() bool {
	if t.closed.Load() {
		return false // do not count a refused call, because shutdown waits for counted calls
	}
	t.running.Add(1)
	if t.closed.Load() {
		t.end()
		return false
	}
	return true
}

func (t *callTracker) end() {
	if t.running.Add(-1) == 0 && t.closed.Load() {
		select {
		case t.idle <- struct{}{}:
		default:
		}
	}
}

// drain refuses new calls, and waits for the running ones until ctx ends.
func (t *callTracker) drain(ctx context.Context) {
	t.closed.Store(true)
	for t.running.Load() > 0 {
		select {
		case <-t.idle:
		case <-ctx.Done():
			return
		}
	}
}
