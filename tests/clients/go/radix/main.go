// Command radix shows how to use rlserver with radix.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/mediocregopher/radix/v4"
)

// timeout limits each call. In the path of a request, use about 200 ms.
const timeout = 2 * time.Second

func main() {
	var addrs []string // one server, or all nodes of a cluster
	for port := range strings.SplitSeq(os.Args[2], ",") {
		addrs = append(addrs, net.JoinHostPort(os.Args[1], port))
	}
	err := run(context.Background(), addrs[0])
	if err == nil {
		err = policies(context.Background(), addrs)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, addr string) error {
	client, err := (radix.PoolConfig{PingInterval: -1}).New(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()

	// Allow two requests per hour. The third gets a denial, which is a reply and not an error.
	for range 3 {
		var d []int64
		if err := do(ctx, client, radix.FlatCmd(&d, "RL.ALLOW", "user:7", 2, "1h")); err != nil {
			return err
		}
		allowed, limit, remaining, waitMS, resetMS := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("allow", allowed, limit, remaining, waitMS, resetMS)
	}

	// The redis-cell command: a capacity of max_burst + 1 = 2, refilled at 2 per hour.
	for range 3 {
		var d []int64
		if err := do(ctx, client, radix.FlatCmd(&d, "CL.THROTTLE", "user:8", 1, 2, 3600)); err != nil {
			return err
		}
		limited, limit, remaining, retryAfter, resetAfter := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("throttle", limited, limit, remaining, retryAfter, resetAfter)
	}

	// Pipeline several decisions in one round trip.
	var d [3][]int64
	pipe := radix.NewPipeline()
	for i := range d {
		pipe.Append(radix.FlatCmd(&d[i], "RL.ALLOW", "user:9", 2, "1h"))
	}
	if err := do(ctx, client, pipe); err != nil {
		return err
	}
	fmt.Println("pipeline", d[0][0], d[1][0], d[2][0])

	// Run several decisions in a MULTI/EXEC transaction.
	var decisions [][]int64
	pipe = radix.NewPipeline()
	pipe.Append(radix.Cmd(nil, "MULTI"))
	for range 3 {
		pipe.Append(radix.FlatCmd(nil, "RL.ALLOW", "user:10", 2, "1h"))
	}
	pipe.Append(radix.Cmd(&decisions, "EXEC"))
	if err := do(ctx, client, pipe); err != nil {
		return err
	}
	fmt.Println("transaction", decisions[0][0], decisions[1][0], decisions[2][0])
	return nil
}

// do runs an action with a timeout. radix ignores the timeout of a call that is
// queued after an unanswered one. So each call gets a connection to itself, which
// the pool discards after a timeout, and the pool sends no pings.
func do(ctx context.Context, client radix.Client, action radix.Action) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return client.Do(ctx, radix.WithConn("", action.Perform))
}
