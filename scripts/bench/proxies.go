package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	descriptor "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// In one round, each of the two servers gets load proxyTurns times for the time proxyTurn. Short turns
// expose both to the same noise.
const (
	proxyTurns = 8
	proxyTurn  = 250 * time.Millisecond
)

const (
	ruleDomain = `{domain: bench, descriptors: [{key: user, rate_limit: {unit: day, requests_per_unit: 100000}},
  {key: remote_address, rate_limit: {unit: day, requests_per_unit: 100000}},
  {key: team, rate_limit: {unit: day, requests_per_unit: 100000}}]}`
	benchDomains = ruleDomain + "\n---\n{domain: checked, policies: true}"
)

// proxyServer is rlserver or the empty server, with the addresses that proxies use.
type proxyServer struct {
	*process
	grpcAddr, httpAddr string
}

// A caller makes one call for a client, and fails unless the server allows it.
type caller func(client int) error

// dialer connects 50 callers to a server. The connections close when ctx ends.
type dialer func(ctx context.Context, s *proxyServer) ([]caller, error)

// proxies compares the CPU time of gRPC and HTTP calls with that of servers that do nothing. On an AMD EPYC,
// rlserver took 0.957 to 1.08 times as much, and 1.28 times for Envoy's four descriptors with policies.
func (b *bench) proxies(ctx context.Context, _ []row) (string, error) {
	servers, err := b.startProxyServers(ctx)
	if err != nil {
		return "", err
	}
	var lines [][]string
	for _, call := range []struct {
		name string
		dial dialer
	}{
		{"gRPC ShouldRateLimit, one descriptor", dialGRPC(ruleCall)},
		{"gRPC ShouldRateLimit, `policies: true`, the example's four descriptors, one policy", dialGRPC(policyCall)},
		{"POST /v1/allow", dialHTTP(post("/v1/allow", `{"key":"user:%d","limit":100000,"window":"300d"}`))},
		{"POST /v1/check, one policy", dialHTTP(post("/v1/check", `{"client":"user:%d"}`))},
		{"GET /v1/forward-auth, one policy", dialHTTP(forwardAuth)},
	} {
		if !b.only.MatchString(call.name) {
			continue
		}
		cpu, err := b.measureCalls(ctx, servers, call.dial)
		if err != nil {
			return "", fmt.Errorf("%s: %w", call.name, err)
		}
		ratio := ratios(cpu[1], cpu[0])
		b.logf("%s: %s times the empty server", call.name, spread(ratio))
		lines = append(lines, []string{call.name, digits3(median(cpu[0])), digits3(median(cpu[1])), digits3(median(ratio))})
	}
	return b.keysLine("possible") + "\n" + table([]string{"call", "empty server, CPU s per million", "rlserver", "ratio"}, lines), nil
}

// startProxyServers starts the empty server, and then rlserver with one policy and two Envoy domains.
func (b *bench) startProxyServers(ctx context.Context) (servers [2]*proxyServer, err error) {
	var addrs [5]string
	for i := range addrs {
		if addrs[i], err = b.spareAddr(); err != nil {
			return servers, err
		}
	}
	empty, ours, adminAddr := &proxyServer{nil, addrs[0], addrs[1]}, &proxyServer{nil, addrs[2], addrs[3]}, addrs[4]
	binary := filepath.Join(b.dir, "empty")
	if _, err := output(ctx, b.root, "go", "build", "-o", binary, "./scripts/bench/empty"); err != nil {
		return servers, err
	}
	empty.process, err = start(ctx, b.dir, binary, func(_, host, port string) []string {
		return []string{host + ":" + port, empty.grpcAddr, empty.httpAddr}
	})
	if err != nil {
		return servers, err
	}
	b.running = append(b.running, empty.process)
	if ours.process, err = b.start(ctx, rlserver, "--grpc-addr", ours.grpcAddr, "--http-addr", ours.httpAddr, "--admin-addr", adminAddr); err != nil {
		return servers, err
	}
	if _, err := query(ctx, ours.addr, "RL.POLICY.SET", "all", "LIMIT", "100000", "WINDOW", "300d"); err != nil {
		return servers, err
	}
	ours.adminURL = "http://" + adminAddr
	return [2]*proxyServer{empty, ours}, b.applyDomains(ctx, rlserver, ours.process, benchDomains)
}

// applyDomains gives a server the Envoy domains in text.
func (b *bench) applyDomains(ctx context.Context, s software, server *process, text string) error {
	file := filepath.Join(b.dir, "domain.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	_, err := output(ctx, "", b.programs[s], "envoy", "apply", "--url", server.adminURL, file)
	return err
}

// measureCalls returns the CPU seconds per million calls, for each server and round.
func (b *bench) measureCalls(ctx context.Context, servers [2]*proxyServer, dial dialer) (cpu [2][]float64, err error) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	var callers [2][]caller
	for i, s := range servers {
		if callers[i], err = dial(ctx, s); err != nil {
			return cpu, err
		}
	}
	for round := range b.rounds + 1 { // round 0 is the warm-up
		var before [2]float64
		var calls [2]int64
		for i, s := range servers {
			if before[i], err = cpuSeconds(s.process); err != nil {
				return cpu, err
			}
		}
		for turn := range 2 * proxyTurns {
			n, err := b.callFor(ctx, proxyTurn, callers[turn%2])
			if err != nil {
				return cpu, err
			}
			calls[turn%2] += n
		}
		for i := 0; round > 0 && i < len(servers); i++ {
			after, err := cpuSeconds(servers[i].process)
			if err != nil {
				return cpu, err
			}
			cpu[i] = append(cpu[i], (after-before[i])*1e6/float64(calls[i]))
		}
	}
	return cpu, nil
}

// callFor runs all callers at once with random clients, and returns the number of calls.
func (b *bench) callFor(ctx context.Context, d time.Duration, callers []caller) (int64, error) {
	turn, cancel := context.WithTimeout(ctx, time.Duration(b.scaled(int(d))))
	defer cancel()
	var calls atomic.Int64
	var wg sync.WaitGroup
	errs := make([]error, len(callers))
	for i, call := range callers {
		wg.Go(func() {
			for errs[i] == nil && turn.Err() == nil {
				errs[i] = call(rand.IntN(b.keys))
				calls.Add(1)
			}
		})
	}
	wg.Wait()
	return calls.Load(), errors.Join(errs...)
}

// dialGRPC returns a dialer for the requests that build returns.
func dialGRPC(build func(client int) *rls.RateLimitRequest) dialer {
	return func(ctx context.Context, s *proxyServer) ([]caller, error) {
		conn, err := grpc.NewClient(s.grpcAddr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		service := rls.NewRateLimitServiceClient(conn)
		call := func(client int) error {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // Envoy sends a deadline too
			defer cancel()
			reply, err := service.ShouldRateLimit(ctx, build(client))
			if err == nil && reply.GetOverallCode() != rls.RateLimitResponse_OK {
				err = fmt.Errorf("the reply is %v", reply)
			}
			return err
		}
		return slices.Repeat([]caller{call}, connections), nil
	}
}

func ruleCall(client int) *rls.RateLimitRequest {
	return &rls.RateLimitRequest{
		Domain: "bench", Descriptors: []*descriptor.RateLimitDescriptor{entries("user", strconv.Itoa(client))},
	}
}

// addDescriptors adds a visitor's address and team to a ruleCall.
func addDescriptors(r *rls.RateLimitRequest, visitor int) {
	r.Descriptors = append(r.Descriptors, entries("remote_address", address(visitor)), entries("team", strconv.Itoa(visitor%100)))
}

// address returns the address of a client. It is only text in a request.
func address(client int) string {
	return fmt.Sprintf("10.%d.%d.%d", byte(client>>16), byte(client>>8), byte(client))
}

// policyCall returns what Envoy sends with the example configuration.
func policyCall(client int) *rls.RateLimitRequest {
	return &rls.RateLimitRequest{Domain: "checked", Descriptors: []*descriptor.RateLimitDescriptor{
		entries("method", "GET", "path", "/orders?page=2"),
		entries("host", "example.com"),
		entries("remote_address", address(client)),
		entries("api_key", fmt.Sprintf("key-%028d", client)),
	}}
}

// entries returns a descriptor with the given keys and values, which alternate.
func entries(texts ...string) *descriptor.RateLimitDescriptor {
	d := new(descriptor.RateLimitDescriptor)
	for pair := range slices.Chunk(texts, 2) {
		d.Entries = append(d.Entries, &descriptor.RateLimitDescriptor_Entry{Key: pair[0], Value: pair[1]})
	}
	return d
}

// dialHTTP returns a dialer for the requests that format appends to a buffer.
func dialHTTP(format func(b []byte, client int) []byte) dialer {
	return func(ctx context.Context, s *proxyServer) (callers []caller, err error) {
		for range connections {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.httpAddr)
			if err != nil {
				return nil, err
			}
			context.AfterFunc(ctx, func() { _ = conn.Close() })
			replies, request := bufio.NewReader(conn), []byte(nil)
			callers = append(callers, func(client int) error {
				request = format(request[:0], client)
				if _, err := conn.Write(request); err != nil {
					return err
				}
				reply, err := http.ReadResponse(replies, nil)
				if err != nil {
					return err
				}
				if _, err = io.Copy(io.Discard, reply.Body); reply.StatusCode != http.StatusOK {
					err = fmt.Errorf("the reply has status %s", reply.Status)
				}
				return errors.Join(err, reply.Body.Close())
			})
		}
		return callers, nil
	}
}

// post returns a function that formats a POST request. body has a %d for the client's number.
func post(path, body string) func([]byte, int) []byte {
	return func(b []byte, client int) []byte {
		text := fmt.Sprintf(body, client)
		return fmt.Appendf(b, "POST %s HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", path, len(text), text)
	}
}

// forwardAuth formats a proxy's request. The client's address is only text in a header.
func forwardAuth(b []byte, client int) []byte {
	return fmt.Appendf(b, "GET /v1/forward-auth?client=address HTTP/1.1\r\nHost: bench\r\nX-Forwarded-For: 10.%d.%d.%d\r\n"+
		"X-Forwarded-Method: GET\r\nX-Forwarded-Uri: /orders?page=2\r\nX-Forwarded-Host: example.com\r\n\r\n", byte(client>>16), byte(client>>8), byte(client))
}
