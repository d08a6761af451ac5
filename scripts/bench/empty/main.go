// Command empty serves gRPC and HTTP with handlers that do nothing. The benchmark "proxies" compares
// rlserver's CPU time with it.
//
//	empty PING-ADDR GRPC-ADDR HTTP-ADDR
//
// PING-ADDR answers every connection with +PONG, which is how the benchmark sees a server start.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
)

func main() {
	fmt.Fprintln(os.Stderr, "empty:", serve(os.Args[1:]))
	os.Exit(1)
}

// serve returns only after an error.
func serve(addrs []string) (err error) {
	var listeners [3]net.Listener
	if len(addrs) != len(listeners) {
		return errors.New("usage: empty PING-ADDR GRPC-ADDR HTTP-ADDR")
	}
	for i, addr := range addrs {
		if listeners[i], err = new(net.ListenConfig).Listen(context.Background(), "tcp", addr); err != nil {
			return err
		}
	}
	server := grpc.NewServer()
	rls.RegisterRateLimitServiceServer(server, allowAll{})
	failed := make(chan error)
	go func() { failed <- pong(listeners[0]) }()
	go func() { failed <- server.Serve(listeners[1]) }()
	go func() {
		failed <- http.Serve(listeners[2], http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	}()
	return <-failed
}

func pong(l net.Listener) error {
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		// Ignore errors, because the benchmark asks again.
		_, _ = io.WriteString(conn, "+PONG\r\n")
		_, _ = io.Copy(io.Discard, conn)
		_ = conn.Close()
	}
}

type allowAll struct{}

// ShouldRateLimit allows every call, without a status for its descriptors.
func (allowAll) ShouldRateLimit(context.Context, *rls.RateLimitRequest) (*rls.RateLimitResponse, error) {
	return &rls.RateLimitResponse{OverallCode: rls.RateLimitResponse_OK}, nil
}
