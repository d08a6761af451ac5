package envoy

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/proxy/access"
)

// grpcRoute is the route for Config.OnReply.
const grpcRoute = "envoy-grpc"

// rateLimitService describes the service to gRPC. The generated description cannot be used, because
// its handler receives the request without a timeout, before any of our code runs.
func (s *Server) rateLimitService() *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: rls.RateLimitService_ServiceDesc.ServiceName,
		Methods:     []grpc.MethodDesc{{MethodName: "ShouldRateLimit", Handler: s.handleShouldRateLimit}},
	}
}

//nolint:revive // gRPC defines the order of the parameters
func (s *Server) handleShouldRateLimit(_ any, ctx context.Context, _ func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
	var response *rls.RateLimitResponse
	var err error
	if !connOf(ctx).caller.Call(ctx, func() { response, err = denyExcessive(s.answerGRPC(ctx)) }) {
		return nil, context.Canceled
	}
	s.cfg.OnReply(grpcRoute, httpStatus(response, err))
	if err == nil {
		return response, nil
	}
	if p, ok := peer.FromContext(ctx); ok {
		s.cfg.OnRefusal.Report(p.Addr.String(), err)
	}
	refused := errors.Is(err, access.ErrUnauthenticated) || errors.Is(err, access.ErrForbidden)
	if refused && fromEnvoy(ctx) {
		return refusal(), nil
	}
	return nil, grpcError(err)
}

// fromEnvoy reports whether a call comes from Envoy. Its envoy_grpc sends no User-Agent, unlike gRPC's libraries,
// and its google_grpc is the library for C++.
func fromEnvoy(ctx context.Context) bool {
	agent := header(ctx, "user-agent")
	return agent == "" || strings.Contains(agent, "grpc-c++/") || wantsMetadata(ctx)
}

func (s *Server) answerGRPC(ctx context.Context) (_ *rls.RateLimitResponse, err error) {
	defer s.recoverInto(&err)
	user, err := s.cfg.Access(header(ctx, "authorization"), func() string { return connOf(ctx).RemoteAddr().String() })
	if err != nil {
		return nil, err
	}
	m := s.newMessage()
	defer s.release(m)
	if err := s.receive(ctx, m, maxMessage); err != nil {
		return nil, err
	}
	request, err := decodeProto(m.Bytes())
	if err != nil {
		return nil, err
	}
	return s.answer(ctx, grpcRoute, user, request)
}

// recoverInto turns a panic into an error. gRPC does not recover, so a bug in one call would end the process.
func (s *Server) recoverInto(err *error) {
	if value := recover(); value != nil {
		s.cfg.Log.Error("panic while answering an Envoy call", "panic", value, "stack", string(debug.Stack()))
		*err = status.Error(codes.Internal, "internal error; the server log has the details")
	}
}

// receive reads a call's request of at most limit bytes into m. It refuses a call with an Origin
// header, which comes from a web page. If the request does not arrive within the command timeout,
// receive closes the connection.
func (s *Server) receive(ctx context.Context, m *message, limit int64) error {
	if metadata.ValueFromIncomingContext(ctx, "origin") != nil {
		return fmt.Errorf("%w: Origin: requests from web pages are not accepted", access.ErrForbidden)
	}
	timer := time.AfterFunc(s.cfg.CommandTimeout(), func() { _ = connOf(ctx).Close() })
	defer timer.Stop()
	body, err := openBody(ctx)
	if err != nil {
		return err
	}
	if body.left > limit {
		return tooLarge(limit)
	}
	return s.read(ctx, m, body, body.left)
}

// receiveSmall reads a request before its caller has logged in. It must be small, because callers without a
// password must not take room.
func (s *Server) receiveSmall(ctx context.Context, request proto.Message) error {
	m := s.newMessage()
	defer s.release(m)
	if err := s.receive(ctx, m, smallMessage); err != nil {
		return err
	}
	if err := proto.Unmarshal(m.Bytes(), request); err != nil {
		return invalid("message", "%s", protoErrorText(err))
	}
	return nil
}

// header returns the first value of a call's header, or "" if there is none.
func header(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return values[0]
	}
	return ""
}

// connOf returns the connection of a call.
func connOf(ctx context.Context) *conn {
	p, _ := peer.FromContext(ctx)
	return p.Addr.(connAddr).conn
}

// httpStatus returns the HTTP status for the outcome of a call.
func httpStatus(response *rls.RateLimitResponse, err error) int {
	switch {
	case err != nil:
		httpCode, _ := errorCodes(err)
		return httpCode
	case response.GetOverallCode() == rls.RateLimitResponse_OVER_LIMIT:
		return http.StatusTooManyRequests
	default:
		return http.StatusOK
	}
}

func grpcError(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	_, code := errorCodes(err)
	return status.Error(code, err.Error())
}

// errorCodes returns the HTTP status and the gRPC code of an error.
func errorCodes(err error) (int, codes.Code) {
	switch {
	case errors.Is(err, decide.ErrInvalid):
		return http.StatusBadRequest, codes.InvalidArgument
	case errors.Is(err, access.ErrUnauthenticated):
		return http.StatusUnauthorized, codes.Unauthenticated
	case errors.Is(err, access.ErrForbidden):
		return http.StatusForbidden, codes.PermissionDenied
	case errors.Is(err, os.ErrDeadlineExceeded):
		return http.StatusRequestTimeout, codes.DeadlineExceeded
	case errors.Is(err, errTooLarge):
		return http.StatusRequestEntityTooLarge, codes.ResourceExhausted
	case status.Code(err) == codes.Internal:
		return http.StatusInternalServerError, codes.Internal
	case status.Code(err) != codes.Unknown: // gRPC could not receive the request
		return http.StatusBadRequest, status.Code(err)
	default:
		return http.StatusServiceUnavailable, codes.Unavailable
	}
}

// rawStream is the part of gRPC's stream that reads bytes. gRPC's documented way to receive reads a
// whole message before it tells the size, so it cannot bound the memory of many calls. gRPC does not
// promise these methods; every test of a call fails if an upgrade removes them.
type rawStream interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
}

// grpcBody reads the only message of a call.
type grpcBody struct {
	stream rawStream
	left   int64   // bytes of the message that have not been read
	header [5]byte // whether the message is compressed, and its size
}

// openBody reads the header of a call's message.
func openBody(ctx context.Context) (*grpcBody, error) {
	b := &grpcBody{stream: grpc.ServerTransportStreamFromContext(ctx).(rawStream)}
	if err := b.stream.ReadMessageHeader(b.header[:]); err != nil {
		return nil, streamError(err)
	}
	if b.header[0] != 0 {
		return nil, invalid("message", "must not be compressed")
	}
	b.left = int64(binary.BigEndian.Uint32(b.header[1:]))
	return b, nil
}

// Read implements io.Reader. It returns io.EOF when the client has ended the call's stream.
func (b *grpcBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		switch err := b.stream.ReadMessageHeader(b.header[:]); {
		case err == nil:
			return 0, invalid("message", "a call must have only one")
		case errors.Is(err, io.EOF):
			return 0, io.EOF
		default:
			return 0, streamError(err)
		}
	}
	data, err := b.stream.Read(int(min(int64(len(p)), b.left)))
	if err != nil {
		return 0, streamError(err)
	}
	defer data.Free()
	n := data.CopyTo(p)
	b.left -= int64(n)
	return n, nil
}

// streamError describes why a stream ended before its message did.
func streamError(err error) error {
	if _, ok := status.FromError(err); ok {
		return err // the client has canceled the call, or its deadline has passed
	}
	return invalid("message", "is incomplete: %v", err)
}
