// Command goredis shows how to use rlserver with go-redis.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// timeout limits each call. In the path of a request, use about 200 ms.
const timeout = 2 * time.Second

func main() {
	var protocol int // RESP version; 0 selects the default, RESP3
	if len(os.Args) > 3 {
		protocol, _ = strconv.Atoi(os.Args[3])
	}
	var nodes []*redis.Client // one server, or all nodes of a cluster
	for port := range strings.SplitSeq(os.Args[2], ",") {
		nodes = append(nodes, redis.NewClient(&redis.Options{
			Addr:          net.JoinHostPort(os.Args[1], port),
			Protocol:      protocol,
			MaxRetries:    -1, // a retry would charge the request again
			DialTimeout:   timeout,
			DialerRetries: 1,
			ReadTimeout:   timeout,
			WriteTimeout:  timeout,
		}))
	}
	err := run(context.Background(), nodes[0])
	if err == nil {
		err = policies(context.Background(), nodes)
	}
	for _, node := range nodes {
		_ = node.Close()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, client *redis.Client) error {
	// Allow two requests per hour. The third gets a denial, which is a reply and not an error.
	for range 3 {
		d, err := client.Do(ctx, "RL.ALLOW", "user:7", 2, "1h").Int64Slice()
		if err != nil {
			return err
		}
		allowed, limit, remaining, waitMS, resetMS := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("allow", allowed, limit, remaining, waitMS, resetMS)
	}

	// The redis-cell command: a capacity of max_burst + 1 = 2, refilled at 2 per hour.
	for range 3 {
		d, err := client.Do(ctx, "CL.THROTTLE", "user:8", 1, 2, 3600).Int64Slice()
		if err != nil {
			return err
		}
		limited, limit, remaining, retryAfter, resetAfter := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("throttle", limited, limit, remaining, retryAfter, resetAfter)
	}

	// Pipeline several decisions in one round trip.
	if err := runBatch(ctx, "pipeline", "user:9", client.Pipeline()); err != nil {
		return err
	}
	// Run several decisions in a MULTI/EXEC transaction.
	return runBatch(ctx, "transaction", "user:10", client.TxPipeline())
}

func runBatch(ctx context.Context, name, key string, pipe redis.Pipeliner) error {
	for range 3 {
		pipe.Do(ctx, "RL.ALLOW", key, 2, "1h")
	}
	replies, err := pipe.Exec(ctx)
	if err != nil {
		return err
	}
	fmt.Print(name)
	for _, reply := range replies {
		d, err := reply.(*redis.Cmd).Int64Slice()
		if err != nil {
			return err
		}
		fmt.Print(" ", d[0])
	}
	fmt.Println()
	return nil
}
