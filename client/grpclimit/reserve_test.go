package grpclimit_test

import (
	"context"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/grpclimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestReservations(t *testing.T) {
	t.Parallel()
	limits := startServer(t)
	limiter, err := client.New(limits)
	if err != nil {
		t.Fatal(err)
	}
	defer limiter.Close()
	one := client.Limit{Units: 1, Window: time.Hour, Algorithm: client.Concurrency}
	if _, err := limiter.SetPolicy(t.Context(), client.Policy{Name: "streams", Limit: one}); err != nil {
		t.Fatal(err)
	}

	t.Run("stream", func(t *testing.T) {
		c := serveWith(t, limits, grpclimit.Rule{})
		ctx, disconnect := context.WithCancel(t.Context())
		defer disconnect()
		stream, err := c.Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		if second := check(ctx, c); err != nil || status.Code(second) != codes.ResourceExhausted {
			t.Errorf("the stream: %v; a call during the stream: %v", err, second)
		}
		disconnect()
		servertest.Eventually(t, "the release", func() bool { return check(t.Context(), c) == nil })
	})

	wrap := func(rule grpclimit.Rule, next grpc.UnaryHandler) grpc.UnaryHandler {
		return func(ctx context.Context, request any) (any, error) {
			return grpclimit.UnaryServer(limiter, rule)(ctx, request, &grpc.UnaryServerInfo{FullMethod: "/a.B/C"}, next)
		}
	}
	estimate := func(context.Context, any) int64 { return 4 }
	for _, tc := range []struct {
		name    string
		cost    int64
		handler grpc.UnaryHandler
	}{
		{"success", 1, func(context.Context, any) (any, error) { return "", nil }},
		{"failure", 6, func(context.Context, any) (any, error) { return nil, io.EOF }},
		{"set", 2, func(ctx context.Context, _ any) (any, error) { return grpclimit.SetCost(ctx, 2), nil }},
		{"panic", 4, func(context.Context, any) (any, error) { panic("test") }},
		{"inner denial", 0, wrap(grpclimit.Rule{Limit: client.PerHour(1), Cost: estimate}, nil)},
	} {
		rule := grpclimit.Rule{
			Key: func(context.Context) string { return tc.name }, Limit: client.PerHour(10), Cost: estimate, HandlerCost: true,
			ResponseCost: func(_ context.Context, _ any, err error) int64 {
				if err != nil {
					return 6
				}
				return 1
			},
		}
		func() {
			defer func() { _ = recover() }()
			_, _ = wrap(grpclimit.Rule{Key: rule.Key}, wrap(rule, tc.handler))(t.Context(), nil)
		}()
		if d, err := limiter.Allow(t.Context(), tc.name, rule.Limit, client.Cost(0)); 10-d.Remaining != tc.cost {
			t.Errorf("%s: cost %d, %v; want %d", tc.name, 10-d.Remaining, err, tc.cost)
		}
		if d, err := limiter.Check(t.Context(), client.Request{Client: tc.name}, client.Peek()); !d.Allowed {
			t.Errorf("%s: the unit was not released: %v", tc.name, err)
		}
	}
}
