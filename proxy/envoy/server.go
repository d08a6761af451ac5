package envoy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/ops/buckets"
	"github.com/rlserver/rlserver/proxy"
	"github.com/rlserver/rlserver/proxy/forwardauth"
)

const (
	maxHeaders = 64 << 10 // bytes of a request's metadata
	maxStreams = 1024     // calls in flight on one connection

	// streamWorkers is the number of goroutines that are reused for calls. A new goroutine has to
	// grow its stack first, which costs more than a decision. Further calls get new goroutines.
	streamWorkers = 64
	// minPingInterval is how often a client may ping. gRPC's default of five minutes would
	// disconnect an Envoy that has connection_keepalive.
	minPingInterval = 100 * time.Millisecond
	// ageGrace is the time that calls get to finish after Config.MaxConnectionAge. Only a health
	// Watch lasts that long.
	ageGrace = time.Hour
)

// Server answers Envoy's calls. It is safe for concurrent use.
type Server struct {
	cfg     proxy.Config
	grpc    *grpc.Server
	conns   connSet
	answers answerCounts
	room    *room
	authz   *forwardauth.Decider
	buckets *buckets.Service

	now    func() time.Time // the engine's clock
	maxKey int              // --max-key

	warnings struct{ noClient, unnamedKey, concurrency, failure background.Reminder }
	needs    needsCache

	messages sync.Pool // of *message
	calls    sync.Pool // of *call

	running     context.Context // ends when Shutdown begins
	stopRunning context.CancelFunc
}

// New returns a Server. It starts goroutines, so call Shutdown even if you never call Serve.
func New(cfg proxy.Config) *Server {
	cfg.CommandTimeout, cfg.WriteTimeout = zeroIsNever(cfg.CommandTimeout), zeroIsNever(cfg.WriteTimeout)
	engine := cfg.Engine.Config()
	s := &Server{
		cfg: cfg, room: newRoom(), buckets: buckets.New(cfg.Engine, nil),
		now:     func() time.Time { return time.Unix(0, engine.Clock()) },
		maxKey:  engine.MaxKey,
		conns:   connSet{open: map[*conn]struct{}{}},
		answers: answerCounts{byRule: map[ruleID]*ruleCounts{}},
	}
	s.messages.New = func() any { return new(message) }
	s.calls.New = func() any { return &call{replaced: map[string]bool{}, check: check{seen: map[string]bool{}}} }
	s.authz = forwardauth.New(authzRoute, cfg, s.now)
	s.running, s.stopRunning = context.WithCancel(context.Background())
	s.grpc = grpc.NewServer(
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.NumStreamWorkers(streamWorkers),
		// With fixed windows, gRPC sends no pings to estimate the bandwidth.
		grpc.StaticStreamWindowSize(smallMessage),
		grpc.StaticConnWindowSize(16*smallMessage),
		grpc.ConnectionTimeout(cfg.CommandTimeout()),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			// Pings find a client that stopped in the middle of an HTTP/2 frame.
			Time: max(cfg.CommandTimeout(), time.Second), Timeout: cfg.WriteTimeout(),
			MaxConnectionAge: cfg.MaxConnectionAge, MaxConnectionAgeGrace: ageGrace,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
	)
	s.grpc.RegisterService(s.rateLimitService(), nil)
	s.grpc.RegisterService(s.authzService(), nil)
	s.grpc.RegisterService(s.healthService(), nil)
	return s
}

// zeroIsNever returns a function like timeout that returns 100 years instead of 0.
func zeroIsNever(timeout func() time.Duration) func() time.Duration {
	return func() time.Duration { return cmp.Or(timeout(), 100*365*24*time.Hour) }
}

// Serve answers gRPC calls on l, and closes l when it returns. It returns nil after Shutdown.
func (s *Server) Serve(l net.Listener) error {
	if err := s.grpc.Serve(listener{l, s}); !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}

// Shutdown stops accepting gRPC calls, and waits for those in flight. If ctx ends first, Shutdown
// closes the remaining connections and returns ctx's error. JSON keeps working.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopRunning()
	// GracefulStop would first wait for the handshakes of clients that have sent nothing.
	s.conns.close(func(c *conn) bool { return !c.used.Load() })
	stop := context.AfterFunc(ctx, func() { s.conns.close(func(*conn) bool { return true }) })
	s.grpc.GracefulStop()
	if !stop() {
		return ctx.Err()
	}
	return nil
}

const (
	// healthName is the service name that health checks for envoyproxy/ratelimit use. The empty
	// name, which means the whole server, has the same status.
	healthName = "ratelimit"
	// watchInterval is how often Watch checks for a change of the status.
	watchInterval = 250 * time.Millisecond
)

// healthService describes grpc.health.v1.Health to gRPC. Its calls need no password.
func (s *Server) healthService() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: health.Health_ServiceDesc.ServiceName,
		Methods:     []grpc.MethodDesc{{MethodName: "Check", Handler: s.handleCheck}, {MethodName: "List", Handler: s.handleList}},
		Streams:     []grpc.StreamDesc{{StreamName: "Watch", Handler: s.handleWatch, ServerStreams: true}},
	}
}

func (s *Server) healthOf(service string) *health.HealthCheckResponse {
	response := &health.HealthCheckResponse{Status: health.HealthCheckResponse_NOT_SERVING}
	if service != "" && service != healthName {
		response.Status = health.HealthCheckResponse_SERVICE_UNKNOWN
	} else if s.running.Err() == nil && s.cfg.Ready() == nil {
		response.Status = health.HealthCheckResponse_SERVING
	}
	return response
}

//nolint:revive // gRPC defines the order of the parameters
func (s *Server) handleCheck(_ any, ctx context.Context, _ func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
	request := new(health.HealthCheckRequest)
	if err := s.receiveSmall(ctx, request); err != nil {
		return nil, grpcError(err)
	}
	response := s.healthOf(request.GetService())
	if response.GetStatus() == health.HealthCheckResponse_SERVICE_UNKNOWN {
		return nil, status.Errorf(codes.NotFound, `service: %s is unknown; use "" or %q`, decide.Quote([]byte(request.GetService())), healthName)
	}
	return response, nil
}

//nolint:revive // gRPC defines the order of the parameters
func (s *Server) handleList(_ any, ctx context.Context, _ func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
	if err := s.receiveSmall(ctx, new(health.HealthListRequest)); err != nil {
		return nil, grpcError(err)
	}
	response := s.healthOf("")
	return &health.HealthListResponse{Statuses: map[string]*health.HealthCheckResponse{"": response, healthName: response}}, nil
}

// handleWatch sends the status of a service, and then each change. For an unknown service, the
// protocol requires the status SERVICE_UNKNOWN instead of an error. The stream ends when Shutdown
// begins, which would otherwise wait for it.
func (s *Server) handleWatch(_ any, stream grpc.ServerStream) error {
	ctx, request := stream.Context(), new(health.HealthCheckRequest)
	if err := s.receiveSmall(ctx, request); err != nil {
		return grpcError(err)
	}
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	var sent *health.HealthCheckResponse
	for {
		closing := s.running.Err() != nil
		if current := s.healthOf(request.GetService()); current.GetStatus() != sent.GetStatus() {
			if err := stream.SendMsg(current); err != nil {
				return err
			}
			sent = current
		}
		if closing {
			return status.Error(codes.Unavailable, "rlserver is shutting down")
		}
		select {
		case <-ticker.C:
		case <-s.running.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
