// Package envoy_test calls real servers as Envoy does, over gRPC and /json. tests/proxies runs
// Envoy itself.
package envoy_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// transport sends a request in protobuf's JSON form. It returns the HTTP status, or its equivalent,
// and the response in JSON or the text of the error.
type transport func(t *testing.T, request []byte) (status int, response []byte)

func overJSON(_ *testing.T, s *harness.Server) transport {
	return func(t *testing.T, request []byte) (int, []byte) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.HTTPAddr+"/json", bytes.NewReader(request))
		if err != nil {
			t.Fatal(err)
		}
		req.Close = true
		reply, err := servertest.HTTPClient(t).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer reply.Body.Close()
		body, err := io.ReadAll(reply.Body)
		if err != nil {
			t.Fatal(err)
		}
		return reply.StatusCode, body
	}
}

func overGRPC(t *testing.T, s *harness.Server) transport {
	t.Helper()
	sockets := servertest.SocketsOf(t)
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return sockets.Dial(ctx, "tcp", addr) }
	conn, err := grpc.NewClient("passthrough:///"+s.GRPCAddr,
		grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return func(t *testing.T, text []byte) (int, []byte) {
		t.Helper()
		request := new(rls.RateLimitRequest)
		if err := protojson.Unmarshal(text, request); err != nil {
			return http.StatusBadRequest, []byte(err.Error()) // only JSON can express this request
		}
		response, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(t.Context(), request)
		if err != nil {
			return map[codes.Code]int{codes.InvalidArgument: 400, codes.Unavailable: 503}[status.Code(err)], []byte(err.Error())
		}
		return map[rls.RateLimitResponse_Code]int{rls.RateLimitResponse_OK: 200, rls.RateLimitResponse_OVER_LIMIT: 429}[response.GetOverallCode()],
			[]byte(protojson.Format(response))
	}
}

// apply runs "rlserver envoy apply --keep" with a file.
func apply(t *testing.T, s *harness.Server, path string) servertest.Result {
	t.Helper()
	result := harness.Run(t, "envoy", "apply", "--keep", "--url", "http://"+s.AdminAddr, path)
	if result.Exit != 0 {
		t.Fatalf("rlserver envoy apply: %+v", result)
	}
	return result
}

// waitForDomain waits until a server has a domain. It charges nothing.
func waitForDomain(t *testing.T, s *harness.Server, domain string) {
	t.Helper()
	name, err := json.Marshal(domain)
	if err != nil {
		t.Fatal(err)
	}
	// A descriptor's own limit applies only in a known domain.
	request := fmt.Appendf(nil, `{"domain": %s, "descriptors": [{"hitsAddend": 0, "limit": {"unit": "DAY"}}]}`, name)
	servertest.Eventually(t, "the domain "+domain, func() bool {
		_, response := overJSON(t, s)(t, request)
		return bytes.Contains(response, []byte("currentLimit"))
	})
}

// clusterFlags returns the flags for the nodes and gateways of a cluster. If an owner does not answer,
// the call fails with 503.
func clusterFlags(t *testing.T) []string {
	t.Helper()
	secret := servertest.WriteFile(t, "gateway-secret", "fedcba9876543210fedcba9876543210\n")
	return harness.ProxyFlags("--gateway-secret-file", secret, "--on-error", "error")
}
