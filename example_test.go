package rlserver_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidwall/redcon"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/policy"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func Example() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{})
	must(err)
	defer server.Close()

	for range 3 {
		d, err := server.Allow(ctx, "user:42", rlserver.Limit{Units: 2, Window: time.Hour})
		must(err)
		fmt.Println(d.Allowed, d.Remaining)
	}
	// Output:
	// true 1
	// true 0
	// false 0
}

// A test starts a real server on a free port, and passes its address to the code under test.
func ExampleStart_test() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{Addr: "127.0.0.1:0"})
	must(err)
	defer server.Close()

	c, err := client.New(client.Options{Addrs: []string{server.Addr()}, Timeout: time.Minute})
	must(err)
	defer c.Close()
	d, err := c.Allow(ctx, "user:42", client.PerHour(100))
	must(err)
	fmt.Println(d.Allowed, d.Remaining)
	// Output: true 99
}

// A member and a gateway share one bucket.
func ExampleStart_cluster() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "member")
	must(err)
	defer func() { must(os.RemoveAll(dir)) }()
	memberSecret, gatewaySecret := filepath.Join(dir, "member-secret"), filepath.Join(dir, "gateway-secret")
	must(os.WriteFile(memberSecret, []byte(rand.Text()), 0o600))
	must(os.WriteFile(gatewaySecret, []byte(rand.Text()), 0o600))

	member, err := rlserver.Start(ctx, rlserver.Options{
		Dir: filepath.Join(dir, "data"),
		Flags: []string{
			"--node-name=a", "--bus-addr=127.0.0.1:0", "--bootstrap-expect=1",
			"--cluster-secret-file=" + memberSecret, "--gateway-secret-file=" + gatewaySecret,
		},
	})
	must(err)
	defer member.Close()
	gateway, err := rlserver.Start(ctx, rlserver.Options{
		Flags: []string{
			"--role=gateway", "--join=" + member.BusAddr(), "--gateway-secret-file=" + gatewaySecret,
			"--raft-multiplier=10", // wait a second for the member's reply, instead of 100 ms
		},
	})
	must(err)
	defer gateway.Close()

	for _, server := range []*rlserver.Server{member, gateway} {
		d, err := server.Allow(ctx, "user:42", rlserver.Limit{Units: 10, Window: time.Hour})
		must(err)
		fmt.Println(d.Remaining)
	}
	// Output:
	// 9
	// 8
}

func ExampleServer_Check() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{})
	must(err)
	defer server.Close()

	_, err = server.SetPolicy(ctx, policy.Policy{Name: "logins", Endpoint: "POST /login", Limit: 5, Window: int64(time.Hour)})
	must(err)
	d, err := server.Check(ctx, rlserver.Request{Client: "alice", Endpoint: "POST /login"}, rlserver.Cost(2))
	must(err)
	fmt.Println(d.Allowed, d.Remaining, d.Policy.Name)
	// Output: true 3 logins
}

func ExampleServer_Reserve() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{})
	must(err)
	defer server.Close()

	r, err := server.Reserve(ctx, "tokens:alice", rlserver.Limit{Units: 10_000, Window: 24 * time.Hour}, 4000)
	must(err)
	defer func() { _ = r.Release(ctx) }()
	if r.Allowed {
		d, err := r.Settle(ctx, 1530) // the true cost, known after the work
		must(err)
		fmt.Println(r.Remaining, d.Remaining)
	}
	// Output: 6000 8470
}

// One call reserves tokens of a monthly quota, and one of two streams.
func ExampleServer_ReserveCheck() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{})
	must(err)
	defer server.Close()

	must(server.ApplyPolicies(ctx, strings.NewReader(`
policies:
  - {name: tokens, algo: fixed-window, limit: 1000000, window: 1mo, zone: Europe/Berlin, cost: tokens}
  - {name: streams, scope: streams, algo: concurrency, limit: 2, window: 30s}
`)))
	r, err := server.ReserveCheck(ctx, rlserver.Request{Client: "alice"}, 1, rlserver.AttrCost("tokens", 4000))
	must(err)
	defer func() { _ = r.Release(ctx) }()
	fmt.Println(r.Allowed, r.Policy.Name, r.Remaining)

	d, err := r.Settle(ctx, 1, rlserver.AttrCost("tokens", 1530))
	must(err)
	fmt.Println(d.Policy.Name, d.Remaining)
	// Output:
	// true streams 1
	// tokens 998470
}

// A customer is found by its API key, changes its plan and gets extra units.
func ExampleServer_SetRecord() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{})
	must(err)
	defer server.Close()

	must(server.ApplyPolicies(ctx, strings.NewReader(`
policies:
  - {name: free, tier: free, bucket: yearly, limit: 100, window: 1y, algo: fixed-window}
  - {name: pro, tier: pro, bucket: yearly, limit: 5000, window: 1y, algo: fixed-window}
`)))
	key, err := policy.HashKey([]byte("the secret of acme"))
	must(err)
	_, err = server.SetRecord(ctx, policy.RecordChange{Name: "acme", Tier: new("free"), AddKeys: []policy.KeyHash{key}})
	must(err)
	d, err := server.Check(ctx, rlserver.Request{Client: "192.0.2.7", APIKey: "the secret of acme"}, rlserver.Cost(80))
	must(err)
	fmt.Println(d.Policy.Name, d.Remaining)

	_, err = server.SetRecord(ctx, policy.RecordChange{Name: "acme", Tier: new("pro")})
	must(err)
	_, _, err = server.Grant(ctx, "acme", "pro", 500)
	must(err)
	usage, err := server.Usage(ctx, rlserver.Request{Client: "acme"})
	must(err)
	fmt.Println(usage[0].Policy.Name, usage[0].Used, usage[0].Limit)
	// Output:
	// free 20
	// pro 80 5500
}

func ExampleServer_ApplyPolicies() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{})
	must(err)
	defer server.Close()

	must(server.ApplyPolicies(ctx, strings.NewReader(`
policies:
  - {name: free, limit: 100, window: 1h}
  - {name: pro, tier: pro, limit: 5000, window: 1h}
`)))
	for _, p := range server.Policies() {
		fmt.Println(p.Name, p.Limit)
	}
	// Output:
	// free 100
	// pro 5000
}

func ExampleServer_Handler() {
	server, err := rlserver.Start(context.Background(), rlserver.Options{})
	must(err)
	defer server.Close()

	own := redcon.NewServeMux()
	own.HandleFunc("ping", func(conn redcon.Conn, _ redcon.Command) { conn.WriteString("PONG") })
	handler := server.Handler(rlserver.AccessDecide, own)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer listener.Close()
	go func() { _ = redcon.Serve(listener, handler.ServeRESP, nil, nil) }()

	conn, err := net.Dial("tcp", listener.Addr().String())
	must(err)
	defer conn.Close()
	_, err = fmt.Fprint(conn, "PING\r\nRL.ALLOW user:42 100 1s 20\r\n")
	must(err)
	var pong, header, allowed, capacity, remaining string
	_, err = fmt.Fscan(conn, &pong, &header, &allowed, &capacity, &remaining)
	must(err)
	fmt.Println(pong, allowed, capacity, remaining)
	// Output: +PONG :1 :20 :19
}

// A worker reports an upstream's Retry-After, which then holds for all workers with that key.
func ExampleServer_Pause() {
	ctx := context.Background()
	server, err := rlserver.Start(ctx, rlserver.Options{})
	must(err)
	defer server.Close()

	d, err := server.Pause(ctx, "upstream", rlserver.Limit{Units: 10, Window: time.Second}, 30*time.Second)
	must(err)
	fmt.Println(d.Allowed, d.Wait)
	// Output: false 30.1s
}
