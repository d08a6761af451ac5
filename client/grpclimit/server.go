// Package grpclimit limits the calls of a gRPC server, and has a gRPC client obey
// what it is told.
package grpclimit

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/internal/address"
	"github.com/rlserver/rlserver/client/internal/nested"
)

// Rule says what is asked about a call. The zero Rule leaves all to the server's
// policies, and counts by address.
type Rule struct {
	// Key says who is limited; nil: Peer. Calls for which it finds nothing share
	// one key, and so do rules with a Limit that find the same, unless they are
	// chained on one call.
	Key func(ctx context.Context) string

	// Limit is the rule; zero: the server's policies decide, about the client that
	// Key says, Tier, and the endpoint "POST /package.Service/Method", as gRPC calls
	// it in HTTP.
	Limit client.Limit
	Tier  func(ctx context.Context) string

	Options []client.Option // of every call
}

// Peer is the address of who calls; of IPv6 it is the /64.
func Peer(ctx context.Context) string {
	return Address(Proxies{})(ctx)
}

// Proxies describes the proxies between the clients and this server.
type Proxies struct {
	// Trusted lists the addresses of the proxies.
	Trusted []netip.Prefix
	// Field is the metadata to which all proxies append: "X-Forwarded-For", the
	// default, or "Forwarded".
	Field string
	// TrustUnix treats every peer on a Unix socket as a trusted proxy. Such a peer
	// has no address, so otherwise all its clients share one bucket.
	TrustUnix bool
}

// Address is like Peer for a server behind proxies. If the peer is a trusted
// proxy, the key is the last address in the metadata that is not a trusted proxy.
func Address(proxies Proxies) func(ctx context.Context) string {
	return func(ctx context.Context) string {
		p, ok := peer.FromContext(ctx)
		if !ok {
			return ""
		}
		_, unix := p.Addr.(*net.UnixAddr)
		return address.Proxies(proxies).ClientKey(p.Addr.String(), unix, func(name string) []string {
			return metadata.ValueFromIncomingContext(ctx, strings.ToLower(name))
		})
	}
}

// Metadata is a value that comes with the call, such as an API key. Only what was
// checked before is worth a limit.
func Metadata(name string) func(ctx context.Context) string {
	return func(ctx context.Context) string {
		if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
			return values[0]
		}
		return ""
	}
}

// UnaryServer lets through the calls that the rule allows. Others end with
// ResourceExhausted, with a RetryInfo that says when to come back, and with a
// QuotaFailure that names the policy, if one denied.
func UnaryServer(limiter *client.Client, rule Rule) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		ctx, key := rule.key(ctx)
		if err := rule.admit(ctx, limiter, key, info.FullMethod); err != nil {
			return nil, err
		}
		return handler(ctx, request)
	}
}

// StreamServer is UnaryServer for streams: opening one is one call.
func StreamServer(limiter *client.Client, rule Rule) grpc.StreamServerInterceptor {
	return func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		ctx, key := rule.key(stream.Context())
		if err := rule.admit(ctx, limiter, key, info.FullMethod); err != nil {
			return err
		}
		return handler(server, &contextStream{stream, ctx})
	}
}

// contextStream replaces the context of a stream.
type contextStream struct {
	grpc.ServerStream

	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s *contextStream) Context() context.Context { return s.ctx }

// admit waits for the turn of a call, or returns the status that denies it.
func (rule *Rule) admit(ctx context.Context, limiter *client.Client, key, method string) error {
	decision, err := rule.decide(ctx, limiter, key, method)
	switch {
	case errors.Is(err, client.ErrInvalid):
		return status.Error(codes.Internal, "the limit of this call is wrong")
	case errors.Is(err, context.Canceled):
		return status.FromContextError(err).Err()
	case err != nil:
		return status.Error(codes.Unavailable, "the limit of this call is not known")
	case !decision.Allowed:
		return denied(&decision)
	case !wait(ctx, decision.Wait):
		return status.FromContextError(ctx.Err()).Err()
	}
	return nil
}

// key returns the context for the handler, and the key to charge.
func (rule *Rule) key(ctx context.Context) (context.Context, string) {
	find := rule.Key
	if find == nil {
		find = Peer
	}
	key := client.BoundedKey(find(ctx))
	if rule.Limit == (client.Limit{}) {
		return ctx, key
	}
	return nested.Claim(ctx, rule, key, rule.Limit)
}

func (rule *Rule) decide(ctx context.Context, limiter *client.Client, key, method string) (client.Decision, error) {
	if rule.Limit != (client.Limit{}) {
		return limiter.Allow(ctx, key, rule.Limit, rule.Options...)
	}
	request := client.Request{Client: key, Endpoint: "POST " + method}
	if rule.Tier != nil {
		if tier := rule.Tier(ctx); tier != "" {
			request.Tier = client.BoundedKey(tier)
		}
	}
	return limiter.Check(ctx, request, rule.Options...)
}

func denied(decision *client.Decision) error {
	s := status.New(codes.ResourceExhausted, "too many calls")
	var details []protoadapt.MessageV1
	if decision.Wait != client.Never {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(decision.Wait)})
	}
	if decision.Policy != "" {
		violation := &errdetails.QuotaFailure_Violation{QuotaId: decision.Policy, QuotaValue: decision.Units}
		details = append(details, &errdetails.QuotaFailure{Violations: []*errdetails.QuotaFailure_Violation{violation}})
	}
	if detailed, err := s.WithDetails(details...); err == nil {
		s = detailed
	}
	return s.Err()
}

// wait waits for a turn, and reports false if nobody waits for the answer.
func wait(ctx context.Context, turn time.Duration) bool {
	if turn <= 0 {
		return true
	}
	timer := time.NewTimer(turn)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
