// Command proxy is an example reverse proxy that rate limits each client address. It uses an
// rlserver gateway as a sidecar, which caches policies and denials:
//
//	rlserver --role gateway --join 10.0.0.1:17379 --gateway-secret-file secret &
//	go run ./proxy -to http://127.0.0.1:9000
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"os/signal"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
)

func main() {
	addr := flag.String("addr", "127.0.0.1:8000", "HTTP listen address")
	limiter := flag.String("limiter", "127.0.0.1:7379", "address of the rlserver sidecar")
	to := flag.String("to", "http://127.0.0.1:9000", "URL of the upstream server")
	trusted := flag.String("trusted", "", "network of the load balancers in front of this proxy, such as 10.0.0.0/8")
	timeout := flag.Duration("timeout", 200*time.Millisecond, "timeout of each rate limit decision")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *addr, *limiter, *to, *trusted, *timeout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, addr, sidecar, to, trusted string, timeout time.Duration) error {
	upstream, err := url.Parse(to)
	if err != nil {
		return err
	}
	var proxies httplimit.Proxies
	if trusted != "" {
		network, err := netip.ParsePrefix(trusted)
		if err != nil {
			return err
		}
		proxies.Trusted = append(proxies.Trusted, network)
	}
	limiter, err := client.New(client.Options{Addrs: []string{sidecar}, Timeout: timeout})
	if err != nil {
		return err
	}
	defer limiter.Close()

	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(upstream)
		r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
		r.SetXForwarded()
	}}
	limited := httplimit.Middleware(limiter, httplimit.Rule{
		Address: &proxies,
		Failed:  func(r *http.Request, err error) { slog.Error("no decision", "path", r.URL.Path, "error", err) },
	})
	server := http.Server{Addr: addr, Handler: limited(proxy), ReadHeaderTimeout: 5 * time.Second}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}
