package grpclimit_test

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/grpclimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// serve starts a gRPC server that enforces rule, and returns a client for it. No rlserver runs, so
// the fallback makes all decisions.
func serve(t *testing.T, fallback client.Fallback, rule grpclimit.Rule, options ...grpc.DialOption) grpc_health_v1.HealthClient {
	t.Helper()
	return serveWith(t, client.Options{Addrs: []string{"127.0.0.1:1"}, Fallback: fallback}, rule, options...)
}

func serveWith(t *testing.T, limits client.Options, rule grpclimit.Rule, options ...grpc.DialOption) grpc_health_v1.HealthClient {
	t.Helper()
	limiter, err := client.New(limits)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(limiter.Close)
	server := grpc.NewServer(
		grpc.UnaryInterceptor(grpclimit.UnaryServer(limiter, rule)),
		grpc.StreamInterceptor(grpclimit.StreamServer(limiter, rule)),
	)
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(listener) }() // Serve returns when the test's cleanup calls Stop
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(listener.Addr().String(), append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return grpc_health_v1.NewHealthClient(conn)
}

func check(ctx context.Context, c grpc_health_v1.HealthClient) error {
	_, err := c.Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	return err
}

func TestServer(t *testing.T) {
	t.Parallel()
	c := serve(t, client.Local, grpclimit.Rule{Limit: client.PerHour(1), Key: grpclimit.Metadata("api-key")})
	for _, key := range []string{"", "a", "b"} {
		ctx := t.Context()
		if key != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, "api-key", key)
		}
		if err := check(ctx, c); err != nil {
			t.Errorf("the first call of %q: %v", key, err)
		}
		s := status.Convert(check(ctx, c))
		if s.Code() != codes.ResourceExhausted || len(s.Details()) != 1 {
			t.Fatalf("the second call of %q: %v", key, s)
		}
		if info, ok := s.Details()[0].(*errdetails.RetryInfo); !ok || info.GetRetryDelay().AsDuration().Round(time.Minute) != time.Hour {
			t.Errorf("detail = %v, want a RetryInfo of one hour", s.Details()[0])
		}
	}
	stream, err := c.Watch(t.Context(), &grpc_health_v1.HealthCheckRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a stream: %v", err)
	}
}

func TestServerByPeer(t *testing.T) {
	t.Parallel()
	c := serve(t, client.Local, grpclimit.Rule{Limit: client.PerHour(1)})
	if err := check(t.Context(), c); err != nil {
		t.Error(err)
	}
	if err := check(t.Context(), c); status.Code(err) != codes.ResourceExhausted {
		t.Error(err)
	}
}

func TestNoDecision(t *testing.T) {
	t.Parallel()
	if err := check(t.Context(), serve(t, client.Fail, grpclimit.Rule{})); status.Code(err) != codes.Unavailable {
		t.Errorf("no server: %v", err)
	}
	if err := check(t.Context(), serve(t, client.Fail, grpclimit.Rule{Limit: client.Limit{Units: -1}})); status.Code(err) != codes.Internal {
		t.Errorf("a wrong limit: %v", err)
	}
}

// startServer runs an rlserver until the test ends.
func startServer(t *testing.T) client.Options {
	t.Helper()
	bin, err := servertest.BuildServer("../..")
	if err != nil {
		t.Fatal(err)
	}
	server := servertest.New(bin, t.TempDir())
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait() // Wait always fails after a kill
	})
	select {
	case <-server.Ready:
	case <-time.After(time.Minute):
		t.Fatal(server.Log())
	}
	return client.Options{Addrs: []string{server.Addr}, Timeout: time.Minute}
}

// TestPolicies checks against a real rlserver that an oversized tier causes no error, and that a
// denial names its policy.
func TestPolicies(t *testing.T) {
	t.Parallel()
	limits := startServer(t)
	c := serveWith(t, limits, grpclimit.Rule{Tier: grpclimit.Metadata("tier")})
	for _, tier := range []string{"", "gold", strings.Repeat("t", 1000)} {
		if err := check(metadata.AppendToOutgoingContext(t.Context(), "tier", tier), c); err != nil {
			t.Errorf("a tier of %d bytes: %v", len(tier), err)
		}
	}

	operator, err := client.New(limits)
	if err != nil {
		t.Fatal(err)
	}
	defer operator.Close()
	if _, err := operator.SetPolicy(t.Context(), client.Policy{Name: "hourly", Limit: client.PerHour(1)}); err != nil {
		t.Fatal(err)
	}
	_ = check(t.Context(), c) // use up the limit
	named := ""
	for _, detail := range status.Convert(check(t.Context(), c)).Details() {
		if failure, ok := detail.(*errdetails.QuotaFailure); ok {
			named = failure.GetViolations()[0].GetQuotaId()
		}
	}
	if named != "hourly" {
		t.Errorf("a denial names the policy %q, want hourly", named)
	}

	if _, err := operator.SetPolicy(t.Context(), client.Policy{Name: "hourly", Limit: client.PerHour(10), Per: "-", Fair: "client"}); err != nil {
		t.Fatal(err)
	}
	if _, err := operator.Check(t.Context(), client.Request{Client: "another"}, client.Cost(10)); err != nil {
		t.Fatal(err)
	}
	busy := status.Convert(check(t.Context(), serveWith(t, limits, grpclimit.Rule{})))
	if busy.Code() != codes.ResourceExhausted || busy.Message() != "the service is busy" || len(busy.Details()) != 1 {
		t.Errorf("a ceiling's denial is %v with %v, want only a RetryInfo", busy, busy.Details())
	}
}

func TestPoliciesGetTheAddressAndTheHost(t *testing.T) {
	t.Parallel()
	limits := startServer(t)
	operator, err := client.New(limits)
	if err != nil {
		t.Fatal(err)
	}
	defer operator.Close()
	for _, attr := range []client.Attr{{Name: "address", Value: "203.0.113.0/24"}, {Name: "host", Value: "admin.test"}} {
		block := client.Policy{Name: attr.Name, Block: true, Attrs: []client.Attr{attr}}
		if _, err := operator.SetPolicy(t.Context(), block); err != nil {
			t.Fatal(err)
		}
	}
	balancer := &grpclimit.Proxies{Trusted: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}
	for _, tc := range []struct {
		rule       grpclimit.Rule
		peer, host string
		want       codes.Code
	}{
		{grpclimit.Rule{}, "10.0.0.1:1", "api.test", codes.OK},
		{grpclimit.Rule{}, "203.0.113.7:1", "api.test", codes.ResourceExhausted},
		{grpclimit.Rule{Key: grpclimit.Metadata("user")}, "203.0.113.7:1", "api.test", codes.ResourceExhausted},
		{grpclimit.Rule{}, "10.0.0.1:1", "Admin.test:443", codes.ResourceExhausted},
		{grpclimit.Rule{Address: balancer}, "10.0.0.1:1", "api.test", codes.ResourceExhausted},
		{grpclimit.Rule{Address: balancer, Limit: client.PerHour(1)}, "10.0.0.1:1", "api.test", codes.Internal},
	} {
		sent := metadata.Pairs(":authority", tc.host, "user", "ada", "x-forwarded-for", "203.0.113.7")
		from := &peer.Peer{Addr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tc.peer))}
		ctx := peer.NewContext(metadata.NewIncomingContext(t.Context(), sent), from)
		handler := func(context.Context, any) (any, error) { return "reply", nil }
		_, err := grpclimit.UnaryServer(operator, tc.rule)(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/a.B/C"}, handler)
		if status.Code(err) != tc.want {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestClient(t *testing.T) {
	t.Parallel()
	rule := grpclimit.Rule{Limit: client.Limit{Units: 10, Window: time.Second, Burst: 1}}
	c := serve(t, client.Local, rule, grpc.WithUnaryInterceptor(grpclimit.UnaryClient(time.Minute)))
	began := time.Now()
	for range 4 {
		if err := check(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if took := time.Since(began); took < 290*time.Millisecond {
		t.Errorf("four calls at ten a second took %s", took)
	}
	rule.Limit = client.PerHour(1)
	c = serve(t, client.Local, rule, grpc.WithUnaryInterceptor(grpclimit.UnaryClient(time.Minute)))
	_ = check(t.Context(), c) // use up the limit
	if err := check(t.Context(), c); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("an hour to wait: %v", err)
	}
	rule.Limit = client.PerMinute(1)
	c = serve(t, client.Local, rule, grpc.WithUnaryInterceptor(grpclimit.UnaryClient(time.Hour)))
	_ = check(t.Context(), c) // use up the limit
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := check(ctx, c); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a minute to wait, with a deadline in ten seconds: %v", err)
	}
}

func TestRetryPassesLaterInterceptors(t *testing.T) {
	t.Parallel()
	permits := 0
	permit := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption) error {
		permits++
		if permits == 3 {
			return context.DeadlineExceeded
		}
		return call(ctx, method, request, reply, conn, options...)
	}
	// With Closed, the server denies each attempt for 100 ms.
	c := serve(t, client.Closed, grpclimit.Rule{Limit: client.PerHour(1)}, grpc.WithChainUnaryInterceptor(grpclimit.UnaryClient(time.Minute), permit))
	if err := check(t.Context(), c); permits != 3 {
		t.Errorf("%v after %d permits", err, permits)
	}
}
