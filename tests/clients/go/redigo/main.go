// Command redigo shows how to use rlserver with redigo.
package main

import (
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

// timeout limits each call. In the path of a request, use about 200 ms.
const timeout = 2 * time.Second

func main() {
	var addrs []string // one server, or all nodes of a cluster
	for port := range strings.SplitSeq(os.Args[2], ",") {
		addrs = append(addrs, net.JoinHostPort(os.Args[1], port))
	}
	err := run(addrs[0])
	if err == nil {
		err = policies(addrs)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(addr string) error {
	conn, err := dial(addr) // a concurrent application would use a redis.Pool
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	// Allow two requests per hour. The third gets a denial, which is a reply and not an error.
	for range 3 {
		d, err := redis.Int64s(conn.Do("RL.ALLOW", "user:7", 2, "1h"))
		if err != nil {
			return err
		}
		allowed, limit, remaining, waitMS, resetMS := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("allow", allowed, limit, remaining, waitMS, resetMS)
	}

	// The redis-cell command: a capacity of max_burst + 1 = 2, refilled at 2 per hour.
	for range 3 {
		d, err := redis.Int64s(conn.Do("CL.THROTTLE", "user:8", 1, 2, 3600))
		if err != nil {
			return err
		}
		limited, limit, remaining, retryAfter, resetAfter := d[0], d[1], d[2], d[3], d[4]
		fmt.Println("throttle", limited, limit, remaining, retryAfter, resetAfter)
	}

	// Pipeline several decisions. Do("") flushes the commands and reads all replies.
	if err := send(conn, "user:9"); err != nil {
		return err
	}
	if err := printAllowed("pipeline", conn, ""); err != nil {
		return err
	}

	// Run several decisions in a MULTI/EXEC transaction.
	if err := conn.Send("MULTI"); err != nil {
		return err
	}
	if err := send(conn, "user:10"); err != nil {
		return err
	}
	return printAllowed("transaction", conn, "EXEC")
}

func dial(addr string) (redis.Conn, error) {
	return redis.Dial("tcp", addr, redis.DialConnectTimeout(timeout), redis.DialReadTimeout(timeout), redis.DialWriteTimeout(timeout))
}

func send(conn redis.Conn, key string) error {
	for range 3 {
		if err := conn.Send("RL.ALLOW", key, 2, "1h"); err != nil {
			return err
		}
	}
	return nil
}

func printAllowed(name string, conn redis.Conn, last string) error {
	replies, err := redis.Values(conn.Do(last))
	if err != nil {
		return err
	}
	fmt.Print(name)
	for _, reply := range replies {
		d, err := redis.Int64s(reply, nil)
		if err != nil {
			return err
		}
		fmt.Print(" ", d[0])
	}
	fmt.Println()
	return nil
}
