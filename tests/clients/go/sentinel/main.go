// Command sentinel asks for a decision 20 times a second with go-redis. It takes the nodes' comma-separated
// addresses and a login.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	nodes, user, password := strings.Split(os.Args[1], ","), os.Args[2], os.Args[3]

	// Copy these lines. They connect through Sentinel, with timeouts and without retries:
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "rlserver", SentinelAddrs: nodes,
		Username: user, Password: password, SentinelUsername: user, SentinelPassword: password,
		DialTimeout: time.Second, ReadTimeout: 200 * time.Millisecond, WriteTimeout: 200 * time.Millisecond,
		MaxRetries: -1, DialerRetries: 1,
	})

	for range time.Tick(50 * time.Millisecond) {
		if d, err := client.Do(context.Background(), "RL.ALLOW", user, 1000, "1s").Int64Slice(); err != nil {
			fmt.Println("error", err)
		} else {
			fmt.Println("allowed", d[0])
		}
	}
}
