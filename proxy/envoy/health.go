package envoy

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/rlserver/rlserver/decide"
)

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
