package envoy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/rlserver/rlserver/proxy/access"
)

const shouldRateLimit = rls.RateLimitService_ShouldRateLimit_FullMethodName

// statusOfCode returns the HTTP status that corresponds to a gRPC error, or 0 if the server must
// never use its code.
func statusOfCode(err error) int {
	return map[codes.Code]int{
		codes.InvalidArgument: 400, codes.Unauthenticated: 401, codes.PermissionDenied: 403,
		codes.ResourceExhausted: 413, codes.Unavailable: 503,
	}[status.Code(err)]
}

func TestRefusedCallsChargeNothing(t *testing.T) {
	withNode(t, shop, func(t *testing.T, n *testNode) {
		with := func(pairs ...string) context.Context { return metadata.AppendToOutgoingContext(t.Context(), pairs...) }
		allowed := with("authorization", "Basic shop")
		n.password.Store(true)
		for _, c := range []struct {
			ctx     context.Context
			request string
			status  int
			text    string
		}{
			{with(), ada, 401, "authentication required: from bufconn"},
			{with("authorization", "Basic other"), ada, 403, `domain: none of the user's key patterns matches "envoy:shop"`},
			{with("authorization", "Basic shop", "origin", ""), ada, 403, "Origin"},
			{allowed, requestOf("user=ada", "user="+strings.Repeat("x", maxMessage)), 413, "4194304"},
			{with("authorization", "Basic shop", "big", strings.Repeat("x", maxHeaders)), ada, 0, "65536"}, // the client library enforces it
		} {
			if r := askGRPC(c.ctx, t, n, c.request); r.status != c.status || !strings.Contains(r.err.Error(), c.text) {
				t.Errorf("got %+v, want %d with %q", r, c.status, c.text)
			}
		}
		// These bytes are a request whose domain is not UTF-8.
		if err := n.client.Invoke(allowed, shouldRateLimit, wrapperspb.Bytes([]byte{0xff}), new(rls.RateLimitResponse)); statusOfCode(err) != 400 {
			t.Errorf("got %v, want INVALID_ARGUMENT", err)
		}
		if r := askGRPC(allowed, t, n, requestOf("user=ada", "user="+strings.Repeat("x", maxMessage-100))); r.remaining() != 4 {
			t.Errorf("%+v, want 4 remaining", r)
		}
		askGRPC(allowed, t, n, `{"hitsAddend": 5, `+ada[1:])
		synctest.Wait()
		if diff := cmp.Diff(map[int]int{200: 1, 400: 1, 401: 1, 403: 2, 413: 1, 429: 1}, n.replies); diff != "" {
			t.Error(diff)
		}
	})
}

func TestFromEnvoy(t *testing.T) {
	for _, c := range []struct {
		pairs []string
		want  bool
	}{
		{nil, true},
		{[]string{"user-agent", "shop grpc-c++/1.62.1 grpc-c/39.0.0 (linux; chttp2)"}, true},
		{[]string{"user-agent", "grpc-go/1.62.1", "rlserver-metadata", "decision"}, true},
		{[]string{"user-agent", "grpc-go/1.62.1"}, false},
		{[]string{"user-agent", "grpc-python/1.62.1 grpc-c/39.0.0 (linux; chttp2)"}, false},
	} {
		if got := fromEnvoy(metadata.NewIncomingContext(t.Context(), metadata.Pairs(c.pairs...))); got != c.want {
			t.Errorf("%q: got %t", c.pairs, got)
		}
	}
}

func TestJSONChecksTheDomain(t *testing.T) {
	if status, _, err := newTestNode(t, shop).JSON(t.Context(), onlyKey("shop"), strings.NewReader(ada), -1); status != 403 || err == nil {
		t.Errorf("got %d, %v; want 403", status, err)
	}
}

func TestHealth(t *testing.T) {
	withNode(t, shop, func(t *testing.T, n *testNode) {
		n.password.Store(true)
		client := health.NewHealthClient(n.client)
		watch := func(service string) health.Health_WatchClient {
			stream, err := client.Watch(t.Context(), &health.HealthCheckRequest{Service: service})
			if err != nil {
				t.Fatal(err)
			}
			return stream
		}
		expect := func(stream health.Health_WatchClient, want string) {
			t.Helper()
			if r, err := stream.Recv(); r.GetStatus().String() != want {
				t.Errorf("Watch: got %v, %v; want %s", r, err, want)
			}
		}
		n.starting.Store(true)
		known, unknown := watch("ratelimit"), watch("other")
		expect(unknown, "SERVICE_UNKNOWN")
		for _, want := range []string{"NOT_SERVING", "SERVING"} {
			expect(known, want)
			list, err := client.List(t.Context(), &health.HealthListRequest{})
			if err != nil {
				t.Fatal(err)
			}
			for _, service := range []string{"", "ratelimit"} {
				r, err := client.Check(t.Context(), &health.HealthCheckRequest{Service: service})
				if r.GetStatus().String() != want || list.GetStatuses()[service].GetStatus().String() != want {
					t.Errorf("%q: got %v, %v and %v; want %s", service, r, err, list, want)
				}
			}
			<-time.After(time.Minute) // no timeout applies to a Watch
			synctest.Wait()
			n.starting.Store(false)
		}
		if _, err := client.Check(t.Context(), &health.HealthCheckRequest{Service: "other"}); status.Code(err) != codes.NotFound {
			t.Errorf("got %v, want NOT_FOUND", err)
		}
		if _, err := client.Check(metadata.AppendToOutgoingContext(t.Context(), "origin", "null"), &health.HealthCheckRequest{}); statusOfCode(err) != 403 {
			t.Errorf("got %v, want PERMISSION_DENIED", err)
		}
		if err := n.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		expect(known, "NOT_SERVING")
		if _, err := known.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("got %v, want UNAVAILABLE", err)
		}
	})
}

// startCall sends the headers of a call, but no request.
func startCall(t *testing.T, n *testNode) grpc.ClientStream {
	t.Helper()
	stream, err := n.client.NewStream(t.Context(), &grpc.StreamDesc{}, shouldRateLimit)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return stream
}

// dial opens a connection and sends some bytes.
func dial(t *testing.T, n *testNode, send string) {
	t.Helper()
	c, err := n.listener.Dial()
	if err == nil {
		_, err = io.WriteString(c, send)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
}

const (
	// preface begins an HTTP/2 connection. It ends with an empty SETTINGS frame.
	preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + emptySettings
	// emptySettings is a frame that the server acknowledges.
	emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
)

func TestSlowClientsAreDisconnected(t *testing.T) {
	for name, c := range map[string]struct {
		stall func(*testing.T, *testNode)
		want  time.Duration
	}{
		"no handshake": {func(t *testing.T, n *testNode) { dial(t, n, "PRI") }, commandTimeout},
		"no request":   {func(t *testing.T, n *testNode) { startCall(t, n) }, commandTimeout},
		"half a frame": {func(t *testing.T, n *testNode) { dial(t, n, preface+emptySettings[:4]) }, commandTimeout + writeTimeout},
		"not reading":  {func(t *testing.T, n *testNode) { dial(t, n, preface+strings.Repeat(emptySettings, 470)) }, writeTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, shop, func(t *testing.T, n *testNode) {
				openAfter := func(wait time.Duration) int {
					<-time.After(wait)
					synctest.Wait()
					n.conns.mu.Lock()
					defer n.conns.mu.Unlock()
					return len(n.conns.open)
				}
				c.stall(t, n)
				if before, after := openAfter(c.want-time.Millisecond), openAfter(time.Millisecond); before != 1 || after != 0 {
					t.Errorf("%d connections are open just before %v, and %d then; want 1 and 0", before, c.want, after)
				}
			})
		})
	}
}

func TestOldConnectionsAreReplacedWithoutLosingCalls(t *testing.T) {
	withNode(t, shop, func(t *testing.T, n *testNode) {
		// Each call stays open for two seconds and the next begins before it ends, so the connection
		// always has one in flight.
		open, start := startCall(t, n), time.Now()
		for n.dials.Load() == 1 && time.Since(start) < 2*maxAge {
			<-time.After(2 * time.Second)
			next := startCall(t, n)
			if err := errors.Join(open.SendMsg(parseRequest(t, ada)), open.RecvMsg(new(rls.RateLimitResponse))); err != nil {
				t.Fatalf("after %v: %v", time.Since(start), err)
			}
			open = next
		}
		if age := time.Since(start); age < maxAge*9/10 || age > maxAge*11/10+commandTimeout {
			t.Errorf("the connection lasted %v, want about %v", age, maxAge)
		}
	})
}

func TestShutdownFinishesCalls(t *testing.T) {
	withNode(t, shop, func(t *testing.T, n *testNode) {
		dial(t, n, "") // must not delay the shutdown
		stream, start, done := startCall(t, n), time.Now(), make(chan error)
		go func() { done <- n.Shutdown(t.Context()) }()
		synctest.Wait()
		response := new(rls.RateLimitResponse)
		if err := errors.Join(stream.SendMsg(parseRequest(t, ada)), stream.RecvMsg(response), <-done); err != nil || response.GetOverallCode() != codeOK {
			t.Errorf("%v, %v", response, err)
		}
		if took := time.Since(start); took >= commandTimeout {
			t.Errorf("Shutdown took %v", took)
		}
	})
}

func TestShutdownEndsWithItsContext(t *testing.T) {
	withNode(t, shop, func(t *testing.T, n *testNode) {
		startCall(t, n)
		dial(t, n, "PRI")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if err := n.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != time.Second {
			t.Errorf("got %v after %v, want the context's error after 1s", err, time.Since(start))
		}
	})
}

func TestPanicEndsOnlyOneCall(t *testing.T) {
	n := newTestNode(t, shop)
	n.cfg.Access = func(string, func() string) (access.User, error) { panic("a bug") }
	_, err := n.handleShouldRateLimit(nil, peer.NewContext(t.Context(), &peer.Peer{Addr: connAddr{new(net.TCPAddr), new(conn)}}), nil, nil)
	if err == nil || n.replies[http.StatusInternalServerError] != 1 || !strings.Contains(n.log.String(), "a bug") {
		t.Errorf("got %v, the replies %v and the log %q", err, n.replies, n.log.String())
	}
}
