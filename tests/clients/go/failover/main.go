// Command failover asks for a decision for each key on standard input. It takes comma-separated addresses, a login,
// and the library. Copy the function for your library. Each one connects with timeouts and without retries.
package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	redigo "github.com/gomodule/redigo/redis"
	"github.com/mediocregopher/radix/v4"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/valkey-io/valkey-go"
)

const timeout = 200 * time.Millisecond

// allowFunc sends RL.ALLOW for a key, and returns the reply.
type allowFunc func(ctx context.Context, key string) ([]int64, error)

func main() {
	connect := map[string]func(addrs []string, user, password string) (allowFunc, error){
		"go-redis": withGoRedis, "rueidis": withRueidis, "valkey-go": withValkeyGo,
		"redigo": withRedigo, "radix": withRadix,
	}[os.Args[4]]
	allow, err := connect(strings.Split(os.Args[1], ","), os.Args[2], os.Args[3])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		if d, err := allow(ctx, keys.Text()); err != nil {
			fmt.Println("error", err)
		} else {
			fmt.Println("allowed", d[0])
		}
		cancel()
	}
}

// withGoRedis connects through Sentinel.
func withGoRedis(nodes []string, user, password string) (allowFunc, error) {
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "rlserver", SentinelAddrs: nodes,
		Username: user, Password: password, SentinelUsername: user, SentinelPassword: password,
		DialTimeout: time.Second, ReadTimeout: timeout, WriteTimeout: timeout,
		MaxRetries: -1, DialerRetries: 1,
	})
	return func(ctx context.Context, key string) ([]int64, error) {
		return client.Do(ctx, "RL.ALLOW", key, 10, "1d").Int64Slice()
	}, nil
}

// withRueidis connects in cluster mode.
func withRueidis(nodes []string, user, password string) (allowFunc, error) {
	client, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: nodes, Username: user, Password: password, DisableCache: true,
		Dialer: net.Dialer{Timeout: time.Second}, ConnWriteTimeout: time.Second,
		ClusterOption: rueidis.ClusterOption{ShardsRefreshInterval: time.Second},
	})
	return func(ctx context.Context, key string) ([]int64, error) {
		return client.Do(ctx, client.B().Arbitrary("RL.ALLOW").Keys(key).Args("10", "1d").Build()).AsIntSlice()
	}, err
}

// withValkeyGo connects in cluster mode.
func withValkeyGo(nodes []string, user, password string) (allowFunc, error) {
	client, err := valkey.NewClient(valkey.ClientOption{
		InitAddress: nodes, Username: user, Password: password, DisableCache: true,
		Dialer: net.Dialer{Timeout: time.Second}, ConnWriteTimeout: time.Second,
		ClusterOption: valkey.ClusterOption{ShardsRefreshInterval: time.Second},
	})
	return func(ctx context.Context, key string) ([]int64, error) {
		return client.Do(ctx, client.B().Arbitrary("RL.ALLOW").Keys(key).Args("10", "1d").Build()).AsIntSlice()
	}, err
}

// withRedigo connects to a gateway.
func withRedigo(gateway []string, user, password string) (allowFunc, error) {
	pool := &redigo.Pool{MaxIdle: 16, DialContext: func(ctx context.Context) (redigo.Conn, error) {
		return redigo.DialContext(ctx, "tcp", gateway[0], redigo.DialUsername(user), redigo.DialPassword(password))
	}}
	return func(ctx context.Context, key string) ([]int64, error) {
		conn, err := pool.GetContext(ctx)
		if err != nil {
			return nil, err
		}
		defer func() { _ = conn.Close() }()
		return redigo.Int64s(redigo.DoContext(conn, ctx, "RL.ALLOW", key, 10, "1d"))
	}, nil
}

// withRadix connects to a gateway.
func withRadix(gateway []string, user, password string) (allowFunc, error) {
	config := radix.PoolConfig{PingInterval: -1, Dialer: radix.Dialer{AuthUser: user, AuthPass: password}}
	pool, err := config.New(context.Background(), "tcp", gateway[0])
	return func(ctx context.Context, key string) ([]int64, error) {
		var d []int64
		err := pool.Do(ctx, radix.WithConn("", radix.FlatCmd(&d, "RL.ALLOW", key, 10, "1d").Perform))
		return d, err
	}, err
}
