package client_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// TestCluster checks that the client keeps working when one of three nodes dies and restarts at a
// new address.
func TestCluster(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	for name, flags := range map[string][]string{"forwarding": nil, "redirecting": {"--redirect"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := newCluster(t, flags...)
			var gone sync.Map
			events := client.Events{NodeGone: func(addr string) { gone.Store(addr, true) }}
			c := newClient(t, client.Options{Addrs: []string{nodes[0].addr, nodes[1].addr}, Events: events})
			single := newClient(t, client.Options{Addrs: []string{nodes[0].addr}})
			counts := func() bool {
				for i := range 30 {
					key := fmt.Sprint("key", i)
					for _, c := range []*client.Client{c, single} {
						if d, err := c.Allow(t.Context(), key, client.PerSecond(1_000_000)); err != nil || d.Source != client.Counted {
							return false
						}
					}
				}
				return true
			}
			eventually(t, "all keys counted", counts)

			// Both clients charge the same bucket.
			for i := range 10 {
				key := fmt.Sprint("shared", i)
				for _, want := range []bool{true, true, false} {
					d, err := []*client.Client{c, single}[i%2].Allow(t.Context(), key, client.PerHour(2))
					if err != nil || d.Allowed != want || d.Source != client.Counted {
						t.Errorf("%s: %+v, %v", key, d, err)
					}
				}
				if d, err := []*client.Client{single, c}[i%2].Allow(t.Context(), key, client.PerHour(2)); err != nil || d.Allowed {
					t.Errorf("%s through the other client: %+v, %v", key, d, err)
				}
			}

			eventually(t, "a connection to the discovered third node", func() bool { return c.HasNode(nodes[2].addr) })
			nodes[2].kill(t)
			eventually(t, "all keys counted by two nodes", counts)
			before := nodes[2].addr
			nodes[2].addr = "127.0.0.1:0"
			nodes[2].start(t)
			eventually(t, "all keys counted by three nodes again", counts)
			eventually(t, "a connection to the new address and none to the old one", func() bool {
				_, notified := gone.Load(before)
				return c.HasNode(nodes[2].addr) && !c.HasNode(before) && notified
			})
		})
	}
}

// TestRoutesToOwner checks that each request goes directly to the key's owner once slot ownership
// is stable.
func TestRoutesToOwner(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	nodes := newCluster(t)
	var addrs []string
	var conns []rueidis.Client
	for _, n := range nodes {
		conn, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{n.addr}, ForceSingleClient: true, DisableCache: true})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		addrs, conns = append(addrs, n.addr), append(conns, conn)
	}
	c := newClient(t, client.Options{Addrs: addrs})
	attempt := 0
	eventually(t, "each node to receive exactly its own keys", func() bool {
		attempt++
		for _, conn := range conns {
			if err := conn.Do(t.Context(), conn.B().ConfigResetstat().Build()).Error(); err != nil {
				t.Fatal(err)
			}
		}
		counted := map[string]int{}
		for i := range 60 {
			bucket := client.Bucket{Key: fmt.Sprint("key", attempt, "-", i)}
			if d, err := c.Allow(t.Context(), bucket.Key, client.PerHour(1)); err != nil || !d.Allowed {
				t.Fatalf("%+v, %v", d, err)
			}
			usage, ok, err := c.Inspect(t.Context(), bucket)
			// The bucket may be unreadable while its slot moves to another node, so try again.
			if errors.Is(err, client.ErrUnavailable) || err == nil && !ok {
				return false
			}
			if err != nil {
				t.Fatal(err)
			}
			counted[usage.Owner]++
		}
		for i, conn := range conns {
			stats, err := conn.Do(t.Context(), conn.B().Info().Section("commandstats").Build()).ToString()
			if err != nil {
				t.Fatal(err)
			}
			calls := counted[fmt.Sprint("n", i+1)]
			if calls == 0 || !strings.Contains(stats, fmt.Sprintf("cmdstat_rl.allow:calls=%d,", calls)) {
				return false
			}
		}
		return true
	})
}
