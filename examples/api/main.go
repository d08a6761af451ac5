// Command api is an example HTTP API with a rate limit per customer tier and a separate limit for
// logins.
//
//	rlserver &
//	go run ./api
//	curl -i -H 'X-Api-Key: ada-secret' http://127.0.0.1:8080/items/7
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
)

func main() {
	addr := flag.String("addr", "127.0.0.1:8080", "HTTP listen address")
	limiters := flag.String("limiters", "127.0.0.1:7379", "comma-separated rlserver addresses")
	timeout := flag.Duration("timeout", 200*time.Millisecond, "timeout of each rate limit decision")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *addr, strings.Split(*limiters, ","), *timeout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, addr string, limiters []string, timeout time.Duration) error {
	limiter, err := client.New(client.Options{Addrs: limiters, Timeout: timeout, Events: client.Events{
		NodeDown: func(addr string, cause error) { slog.Warn("rlserver does not answer", "addr", addr, "cause", cause) },
		NodeUp:   func(addr string) { slog.Info("rlserver answers", "addr", addr) },
	}})
	if err != nil {
		return err
	}
	defer limiter.Close()
	if err := setPolicies(ctx, limiter); err != nil {
		return err
	}
	if err := setRecords(ctx, limiter); err != nil {
		return err
	}
	server := http.Server{Addr: addr, Handler: routes(limiter), ReadHeaderTimeout: 5 * time.Second}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}

// setPolicies creates the limits, to make the example self-contained. In production, operators keep
// policies in a file and change them without this program (docs/guides/set-limits.md).
func setPolicies(ctx context.Context, limiter *client.Client) error {
	for _, policy := range []client.Policy{
		{Name: "free", Limit: client.Limit{Units: 60, Window: time.Minute, Burst: 10}},
		{Name: "gold", Limit: client.Limit{Units: 6000, Window: time.Minute, Burst: 500}, Tier: "gold"},
		// The login policy replaces the tier's policy for its endpoint. It
		// denies during an outage, to prevent password guessing. It keeps its counts after a data
		// loss, because OnLoss "empty" would lock out every user of the failed node for a while.
		{
			Name: "logins", Limit: client.PerMinute(5), Endpoint: "POST /login",
			OnError: client.Closed, OnLoss: "keep",
		},
	} {
		if _, err := limiter.SetPolicy(ctx, policy); err != nil {
			return fmt.Errorf("policy %s: %w", policy.Name, err)
		}
	}
	return nil
}

// setRecords tells rlserver the customers' tiers and keys. A real API would do that when a customer
// signs up or changes plans (docs/guides/add-customers.md).
func setRecords(ctx context.Context, limiter *client.Client) error {
	for _, change := range []client.RecordChange{
		{Name: "ada", Tier: new("gold"), AddKeys: []string{"ada-secret"}},
		{Name: "bob", Tier: new("free"), AddKeys: []string{"bob-secret"}},
	} {
		if _, err := limiter.SetRecord(ctx, change); err != nil {
			return fmt.Errorf("record %s: %w", change.Name, err)
		}
	}
	return nil
}

func routes(limiter *client.Client) http.Handler {
	address := httplimit.Address(httplimit.Proxies{})
	limited := httplimit.Middleware(limiter, httplimit.Rule{
		Key:    address, // for a request without a known key
		APIKey: httplimit.Header("X-Api-Key"),
		Failed: func(r *http.Request, err error) { slog.Error("no decision", "path", r.URL.Path, "error", err) },
	})
	// Set Closed on the call too, because the client may not have cached the login policy before an
	// outage.
	byAddress := httplimit.Middleware(limiter, httplimit.Rule{Key: address, Options: []client.Option{client.OnError(client.Closed)}})

	mux := http.NewServeMux()
	mux.Handle("GET /items/{id}", limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, "item %q\n", r.PathValue("id"))
	})))
	mux.Handle("POST /login", byAddress(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "wrong password", http.StatusUnauthorized)
	})))
	return mux
}
