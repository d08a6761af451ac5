// Command rueidis shows how to use rlserver with rueidis.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/rueidis"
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
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}})
	if err != nil {
		return err
	}
	defer client.Close()

	// Allow two requests per hour. The third gets a denial, which is a reply and not an error.
	for range 3 {
		d, err := do(ctx, client, allow(client, "user:7")).AsIntSlice()
		if err != nil {
			return err
		}
		allowed, limit, remaining, waitMS, resetMS := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("allow", allowed, limit, remaining, waitMS, resetMS)
	}

	// The redis-cell command: a capacity of max_burst + 1 = 2, refilled at 2 per hour.
	for range 3 {
		d, err := do(ctx, client, client.B().Arbitrary("CL.THROTTLE").Keys("user:8").Args("1", "2", "3600").Build()).AsIntSlice()
		if err != nil {
			return err
		}
		limited, limit, remaining, retryAfter, resetAfter := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("throttle", limited, limit, remaining, retryAfter, resetAfter)
	}

	// Pipeline several decisions in one round trip.
	replies := doMulti(ctx, client, allow(client, "user:9"), allow(client, "user:9"), allow(client, "user:9"))
	fmt.Print("pipeline")
	for _, reply := range replies {
		d, err := reply.AsIntSlice()
		if err != nil {
			return err
		}
		fmt.Print(" ", d[0])
	}

	// Run a transaction. The reply to EXEC contains the decisions.
	replies = doMulti(ctx, client,
		client.B().Multi().Build(),
		allow(client, "user:10"), allow(client, "user:10"), allow(client, "user:10"),
		client.B().Exec().Build())
	decisions, err := replies[len(replies)-1].ToArray()
	if err != nil {
		return err
	}
	fmt.Print("\ntransaction")
	for _, reply := range decisions {
		d, err := reply.AsIntSlice()
		if err != nil {
			return err
		}
		fmt.Print(" ", d[0])
	}
	fmt.Println()
	return nil
}

// allow builds an RL.ALLOW command. Keys marks the key, so that a cluster client can route it.
func allow(client rueidis.Client, key string) rueidis.Completed {
	return client.B().Arbitrary("RL.ALLOW").Keys(key).Args("2", "1h").Build()
}

// do sends a command with a timeout. The library retries only commands that are
// marked as read-only or retryable.
func do(ctx context.Context, client rueidis.Client, command rueidis.Completed) rueidis.RedisResult {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return client.Do(ctx, command)
}

// doMulti sends a pipeline with a timeout.
func doMulti(ctx context.Context, client rueidis.Client, commands ...rueidis.Completed) []rueidis.RedisResult {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return client.DoMulti(ctx, commands...)
}
