package server_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func startForProxies(t *testing.T, args ...string) *harness.Server {
	t.Helper()
	s := harness.StartServer(t, harness.ProxyFlags(args...)...)
	servertest.ExpectPut(t, "http://"+s.AdminAddr+"/v1/envoy", harness.CallerDomain, http.StatusOK, "edge")
	return s
}

// TestAllProtocolsCount checks that the metrics, the status page and --max-clients count Redis, HTTP
// and gRPC together.
func TestAllProtocolsCount(t *testing.T) {
	s := startForProxies(t, "--max-clients", "3")
	redis, web, envoy := harness.Dial(t, s.Addr, nil), s.NewCaller(t, "http", nil), s.NewCaller(t, "grpc", nil)
	if reply, err := redis.Try("RL.ALLOW k 1 1h"); err != nil || !strings.HasPrefix(reply, "[:1 ") {
		t.Fatal(reply, err)
	}
	redis.Expect(t, "CLIENT PAUSE 600000 WRITE", "+OK") // pauses only Redis clients
	web.Expect(t, http.StatusOK)
	envoy.Expect(t, http.StatusOK)

	if reply, _ := io.ReadAll(harness.Dial(t, s.HTTPAddr, nil).Reader); !strings.HasPrefix(string(reply), "HTTP/1.1 503 ") || !strings.Contains(string(reply), "--max-clients") {
		t.Errorf("a fourth connection got %q", reply)
	}
	if reply, err := io.ReadAll(harness.Dial(t, s.GRPCAddr, nil).Reader); len(reply) > 0 || err != nil {
		t.Errorf("a fourth connection got %q, %v", reply, err)
	}
	_, metrics := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "", "")
	harness.ExpectMetrics(t, metrics,
		`rlserver_decisions_total{algorithm="token-bucket",outcome="allowed"} 2`,
		`rlserver_decisions_total{algorithm="fixed-window",outcome="allowed"} 1`,
		`rlserver_decision_duration_seconds_count 3`,
		`rlserver_connections 3`,
		`rlserver_connections_accepted_total 3`,
		`rlserver_connections_refused_total{reason="clients"} 2`,
		`rlserver_replies_total{route="allow",status="200"} 1`,
		`rlserver_replies_total{route="envoy-grpc",status="200"} 1`,
		`rlserver_envoy_answers_total{answer="allowed",domain="edge",rule="all"} 1`)
	for view, want := range map[string]string{"/nodes": "envoy-grpc", "/clients": `"addr">envoy:edge`} {
		if _, page := servertest.HTTPGet(t, "http://"+s.AdminAddr+view, "", ""); !strings.Contains(page, want) {
			t.Errorf("%s lacks Envoy's call:\n%s", view, page)
		}
	}

	envoy.Close()
	if line := s.ExpectLog(t, "connection closed"); line["why"] != "grpc" {
		t.Errorf("logged %v", line)
	}
	envoy.Expect(t, http.StatusOK)
	redis.Expect(t, "CONFIG SET maxclients 4", "+OK")
	s.NewCaller(t, "http", nil).Expect(t, http.StatusOK)
}

// TestProxyTimeoutChanges checks that CONFIG SET changes the time in which an HTTP request must arrive.
func TestProxyTimeoutChanges(t *testing.T) {
	s := harness.StartServer(t, harness.ProxyFlags("--command-timeout", "1h")...)
	harness.Dial(t, s.Addr, nil).Expect(t, "CONFIG SET command-timeout 100ms", "+OK")
	slow := harness.Dial(t, s.HTTPAddr, nil)
	if _, err := io.WriteString(slow, "POST /v1/allow HTTP/1.1\r\n"); err != nil {
		t.Fatal(err)
	}
	if err := slow.SetDeadline(time.Now().Add(servertest.Timeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(slow.Reader); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection stayed open")
	}
}

// TestProxyDrain sends SIGTERM while HTTP and gRPC callers are busy, and others have only connected.
// Every decision must reach its caller.
func TestProxyDrain(t *testing.T) {
	s := startForProxies(t)
	harness.Dial(t, s.HTTPAddr, nil)
	harness.Dial(t, s.GRPCAddr, nil)
	var replies atomic.Int64
	var callers, busy sync.WaitGroup
	for range 4 {
		for _, protocol := range harness.Protocols() {
			c := s.NewCaller(t, protocol, nil)
			busy.Add(1)
			callers.Go(func() {
				started := sync.OnceFunc(busy.Done)
				defer started()
				for n := 0; ; n++ {
					if status, err := c.Decide(); err != nil || status != http.StatusOK {
						return
					}
					if replies.Add(1); n == 50 {
						started()
					}
				}
			})
		}
	}
	busy.Wait()
	s.Signal(t, syscall.SIGTERM)
	callers.Wait()
	if err := s.Wait(t); err != nil {
		t.Error(err)
	}
	if got, want := float64(replies.Load()), s.ExpectLog(t, "stopped")["allowed"]; got != want || got < 400 {
		t.Errorf("%.0f decisions were made, %.0f replies arrived", want, got)
	}
	if strings.Contains(s.Log.String(), "did not finish in time") {
		t.Errorf("callers were cut:\n%s", s.Log)
	}
}

// TestProxiesOnGateway checks that a gateway replies 503 until it has joined its cluster, and then
// charges the cluster's buckets.
func TestProxiesOnGateway(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		secret, bus := servertest.WriteFile(t, "gateway", "a secret for gateways\n"), servertest.FreeAddr(t)
		gateway := harness.NewNode(t, "gateway")
		gateway.SecretFile = ""
		gateway.Start(t, harness.ProxyFlags("--role", "gateway", "--join", bus, "--gateway-secret-file", secret, "--on-error", "error")...).ExpectUnready(t)
		web, envoy := gateway.NewCaller(t, "http", nil), gateway.NewCaller(t, "grpc", nil)
		web.Expect(t, http.StatusServiceUnavailable)
		envoy.Expect(t, http.StatusServiceUnavailable)
		if status, body := servertest.HTTPGet(t, "http://"+gateway.HTTPAddr+"/healthcheck", "", ""); status != http.StatusInternalServerError {
			t.Errorf("/healthcheck: %d %s", status, body)
		}

		member := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1", "--bus-addr", bus, "--gateway-secret-file", secret)
		member.ExpectReady(t)
		gateway.ExpectReady(t)
		servertest.ExpectPut(t, "http://"+member.AdminAddr+"/v1/envoy", harness.CallerDomain, http.StatusOK, "edge")
		for algorithm, c := range map[string]*harness.Caller{"token-bucket": web, "fixed-window": envoy} {
			servertest.Eventually(t, "a decision of the "+algorithm, func() bool {
				status, _ := c.Decide()
				_, metrics := servertest.HTTPGet(t, "http://"+gateway.AdminAddr+"/metrics", "", "")
				return status == http.StatusOK && !strings.Contains(metrics, `{algorithm="`+algorithm+`",outcome="allowed"} 0`)
			})
		}
		if _, metrics := servertest.HTTPGet(t, "http://"+member.AdminAddr+"/metrics", "", ""); strings.Contains(metrics, "\nrlserver_keys 0\n") {
			t.Error("the member has no bucket")
		}
	})
}
