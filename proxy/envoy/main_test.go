package envoy

import (
	"bytes"
	"context"
	"fmt"
	"hash/maphash"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/proxy"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/report/denylog"
	"github.com/rlserver/rlserver/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	commandTimeout = 3 * time.Second
	writeTimeout   = 7 * time.Second
	maxAge         = 10 * time.Minute

	// shop allows each user 5 requests per hour.
	shop = `
domain: shop
descriptors:
  - {key: user, rate_limit: {unit: hour, requests_per_unit: 5}}
`
	ada = `{"domain": "shop", "descriptors": [{"entries": [{"key": "user", "value": "ada"}]}]}`
)

// testNode is a Server with a real engine and store. It owns all slots, unless remote is set. Its
// --on-error is "error".
type testNode struct {
	*Server

	domains  atomic.Pointer[envoyconfig.Set]
	policies atomic.Pointer[policy.View]
	starting atomic.Bool
	remote   atomic.Bool // all slots belong to an owner that never answers
	noLease  atomic.Bool // the lease has expired when a decision is confirmed
	password atomic.Bool // requests need "Basic DOMAIN", which permits that domain
	log      bytes.Buffer

	mu       sync.Mutex
	replies  map[int]int // calls of OnReply by status
	mistakes []string    // the causes that OnMistake got

	dials    atomic.Int32 // connections that client has opened
	listener *bufconn.Listener
	client   *grpc.ClientConn
}

func (n *testNode) MayAnswer() bool             { return !n.noLease.Load() }
func (*testNode) Holds(uint16, uint64) bool     { return true }
func (*testNode) Owner(uint16) string           { return "other" }
func (*testNode) Ask(decide.Questions)          {}
func (n *testNode) View() *policy.View          { return n.policies.Load() }
func (o ownership) Serve(uint16) (uint64, bool) { return 1, !o.remote.Load() }

// ownership is needed because a testNode has the method Serve of Server.
type ownership struct{ *testNode }

func (n *testNode) ready() error {
	if n.starting.Load() {
		return fmt.Errorf("no leader")
	}
	return nil
}

// onlyKey is a user that may use one key, or all keys if it is empty.
type onlyKey string

func (onlyKey) Name() string              { return "test" }
func (onlyKey) Runs(string) bool          { return true }
func (u onlyKey) Reaches(key []byte) bool { return u == "" || string(u) == string(key) }

func (n *testNode) access(authorization string, remoteAddr func() string) (access.User, error) {
	if !n.password.Load() {
		return onlyKey(""), nil
	}
	if domain, ok := strings.CutPrefix(authorization, "Basic "); ok {
		return onlyKey("envoy:" + domain), nil
	}
	return nil, fmt.Errorf("%w: from %s", access.ErrUnauthenticated, remoteAddr())
}

// newTestNode returns a node that does not listen yet.
func newTestNode(tb testing.TB, domains string) *testNode {
	tb.Helper()
	seed := maphash.MakeSeed()
	store, err := state.New(state.Config{MaxMemory: 16 << 20, Hash: func(key []byte) uint64 { return maphash.Bytes(seed, key) }, Rand: rand.Uint64})
	if err != nil {
		tb.Fatal(err)
	}
	n := &testNode{replies: map[int]int{}}
	n.apply(tb, domains)
	n.policies.Store(&policy.View{})
	n.Server = New(proxy.Config{
		Engine: decide.New(decide.Config{
			Store: store, Ownership: ownership{n}, Policies: n, Bounds: limit.DefaultBounds(), MaxKey: 512,
			Clock:      func() int64 { return time.Now().UnixNano() },
			After:      func(delay int64, do func()) { time.AfterFunc(time.Duration(delay), do) },
			Starting:   n.ready,
			DenialLog:  new(denylog.Log),
			Forwarding: &decide.Forwarding{Forwarder: n, OnError: policy.OnErrorError, FallbackKeys: store, Nodes: func() int64 { return 2 }},
		}),
		Domains: n.domains.Load, Access: n.access, Ready: n.ready,
		Log: slog.New(slog.NewTextHandler(&n.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		OnReply: func(_ string, status int) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.replies[status]++
		},
		OnMistake: func(_ string, cause error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.mistakes = append(n.mistakes, cause.Error())
		},
		CommandTimeout:   func() time.Duration { return commandTimeout },
		WriteTimeout:     func() time.Duration { return writeTimeout },
		MaxConnectionAge: maxAge,
	})
	tb.Cleanup(func() {
		if err := n.Shutdown(context.Background()); err != nil {
			tb.Error(err)
		}
	})
	return n
}

func (n *testNode) apply(tb testing.TB, text string) {
	tb.Helper()
	domains, _, err := envoyconfig.Parse([]byte(text), limit.DefaultBounds())
	if err != nil {
		tb.Fatal(err)
	}
	n.domains.Store(envoyconfig.NewSet(domains))
}

// withNode runs test with a node that listens in memory. The clock is fake, and starts at a midnight.
func withNode(t *testing.T, domains string, test func(*testing.T, *testNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t, domains)
		n.listener = bufconn.Listen(4096)
		go func() {
			if err := n.Serve(n.listener); err != nil {
				t.Error(err)
			}
		}()
		var err error
		n.client, err = grpc.NewClient("passthrough:///test", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				n.dials.Add(1)
				return n.listener.DialContext(ctx)
			}), grpc.WithIdleTimeout(0))
		if err != nil {
			t.Fatal(err)
		}
		defer n.client.Close()
		test(t, n)
	})
}

func parseRequest(tb testing.TB, text string) *rls.RateLimitRequest {
	tb.Helper()
	request := new(rls.RateLimitRequest)
	if err := protojson.Unmarshal([]byte(text), request); err != nil {
		tb.Fatal(err)
	}
	return request
}

// result is the outcome of a call over either transport.
type result struct {
	*rls.RateLimitResponse

	status int // as in HTTP
	err    error
}

// remaining returns limit_remaining of the first status.
func (r result) remaining() int {
	if len(r.GetStatuses()) == 0 {
		return -1
	}
	return int(r.GetStatuses()[0].GetLimitRemaining())
}

// askFunc sends a request, which is given as JSON.
type askFunc func(ctx context.Context, t *testing.T, n *testNode, request string) result

func askGRPC(ctx context.Context, t *testing.T, n *testNode, request string) result {
	t.Helper()
	response, err := rls.NewRateLimitServiceClient(n.client).ShouldRateLimit(ctx, parseRequest(t, request))
	if err != nil {
		return result{nil, statusOfCode(err), err}
	}
	return result{response, httpStatus(response, nil), nil}
}

func askJSON(ctx context.Context, t *testing.T, n *testNode, request string) result {
	t.Helper()
	status, reply, err := n.JSON(ctx, onlyKey(""), strings.NewReader(request), int64(len(request)))
	if err != nil {
		return result{nil, status, err}
	}
	response := new(rls.RateLimitResponse)
	if err := protojson.Unmarshal(reply, response); err != nil {
		t.Fatal(err)
	}
	return result{response, status, nil}
}

// forTransports runs test once for gRPC and once for JSON, each time with a new node.
func forTransports(t *testing.T, domains string, test func(*testing.T, *testNode, askFunc)) {
	t.Helper()
	for name, ask := range map[string]askFunc{"gRPC": askGRPC, "JSON": askJSON} {
		t.Run(name, func(t *testing.T) {
			withNode(t, domains, func(t *testing.T, n *testNode) { test(t, n, ask) })
		})
	}
}

// requestOf returns a request for the domain shop. Each descriptor has the form "key=value,key=value".
func requestOf(descriptors ...string) string {
	var all []string
	for _, d := range descriptors {
		var entries []string
		for entry := range strings.SplitSeq(d, ",") {
			key, value, _ := strings.Cut(entry, "=")
			entries = append(entries, fmt.Sprintf(`{"key": %q, "value": %q}`, key, value))
		}
		all = append(all, `{"entries": [`+strings.Join(entries, ",")+`]}`)
	}
	return `{"domain": "shop", "descriptors": [` + strings.Join(all, ",") + `]}`
}
