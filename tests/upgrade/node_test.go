package upgrade_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
)

// node is a server that keeps its directory and flags across restarts.
type node struct {
	name, dir string
	flags     []string
	busAddr   string

	server *servertest.Server
	exited chan struct{}
	client rueidis.Client

	// inService keeps the test's background requests away from a restarting node, as a load balancer
	// would. Each such request holds the read lock, and a restart holds the write lock.
	inService sync.RWMutex
}

// newNodes prepares a standalone node, or a cluster that the first node bootstraps.
func newNodes(t *testing.T, count int, flags ...string) []*node {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(secret, []byte("the secret of the upgrade tests\n"), 0o600))
	discovery := []string{"--bootstrap-expect", "1"}
	nodes := make([]*node, count)
	for i := range nodes {
		n := &node{name: fmt.Sprint("n", i+1), dir: t.TempDir()}
		nodes[i] = n
		// Long timeouts keep a slow node on a busy machine from losing its slots. With --on-error error,
		// a request fails if the key's owner does not answer, so every decision comes from the owner.
		n.flags = append([]string{"--node-name", n.name, "--raft-multiplier", "3", "--drain-timeout", "1m", "--on-error", "error"}, flags...)
		if count == 1 {
			break
		}
		n.busAddr = servertest.FreeAddr(t)
		n.flags = append(n.flags, "--cluster-secret-file", secret, "--bus-addr", n.busAddr)
		n.flags = append(n.flags, discovery...)
		if i == 0 {
			discovery = []string{"--join", n.busAddr}
		}
	}
	return nodes
}

// gatewaySecret returns the flags that a cluster and its gateways must share.
func gatewaySecret(t *testing.T) []string {
	t.Helper()
	return []string{"--gateway-secret-file", servertest.WriteFile(t, "secret", "the secret of the upgrade tests' gateways\n")}
}

// gatewayOf prepares a gateway that joins through the given members.
func gatewayOf(t *testing.T, name string, members []*node, flags ...string) *node {
	t.Helper()
	var addrs []string
	for _, n := range members {
		addrs = append(addrs, n.busAddr)
	}
	own := []string{"--role", "gateway", "--node-name", name, "--join", strings.Join(addrs, ","), "--on-error", "error"}
	return &node{name: name, dir: t.TempDir(), flags: append(own, flags...)}
}

// launch starts the nodes with the binary in the directory bin, without waiting until they are
// ready.
func launch(t *testing.T, bin string, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		server := servertest.New(bin, n.dir, n.flags...)
		t.Cleanup(func() {
			if strings.Contains(server.Log(), "the cluster state differs") {
				t.Errorf("%s has found that the members' states differ", n.name)
			}
			if t.Failed() {
				t.Logf("server log of %s (%s):\n%s", n.name, bin, server.Log())
			}
		})
		n.server, n.exited = server, servertest.Start(t, server.Cmd).Exited
	}
}

// start runs the nodes with the binary in bin and waits until all are ready.
func start(t *testing.T, bin string, nodes ...*node) {
	t.Helper()
	launch(t, bin, nodes...)
	awaitReady(t, nodes...)
}

// awaitReady waits until the launched nodes are ready, and connects to them.
func awaitReady(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		select {
		case <-n.server.Ready:
		case <-n.exited:
			t.Fatalf("%s did not start: %s", n.name, n.server.ProcessState)
		case <-time.After(waitTimeout):
			t.Fatalf("%s is not ready after %s", n.name, waitTimeout)
		}
		// The client uses only this node, so the node has to forward requests.
		client, err := rueidis.NewClient(rueidis.ClientOption{
			InitAddress: []string{n.server.Addr}, ForceSingleClient: true, DisableCache: true, DisableRetry: true,
		})
		must(t, err)
		t.Cleanup(client.Close)
		n.client = client
	}
}

// stop sends a signal to the nodes and waits until all have exited.
func stop(t *testing.T, signal syscall.Signal, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		n.client.Close()
	}
	for _, n := range nodes {
		must(t, n.server.Process.Signal(signal))
	}
	for _, n := range nodes {
		select {
		case <-n.exited:
		case <-time.After(waitTimeout):
			t.Fatalf("%s still runs after %s", n.name, waitTimeout)
		}
		if signal != syscall.SIGKILL && !n.server.ProcessState.Success() {
			t.Fatalf("%s: %s", n.name, n.server.ProcessState)
		}
	}
}

func (n *node) do(args ...string) rueidis.RedisResult {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	return n.client.Do(ctx, n.client.B().Arbitrary(args...).Build())
}

// retry sends an idempotent command until it succeeds.
func (n *node) retry(t *testing.T, args ...string) (reply rueidis.RedisResult) {
	t.Helper()
	eventually(t, func() error {
		if reply = n.do(args...); reply.Error() != nil {
			return fmt.Errorf("%s: %q: %w", n.name, args, reply.Error())
		}
		return nil
	})
	return reply
}

func (n *node) status(t *testing.T) map[string]string {
	t.Helper()
	status, err := n.do("RL.CLUSTER.STATUS").AsStrMap()
	must(t, err)
	return status
}

// settle waits until the cluster is stable: up to three nodes are Raft voters, all own equal shares of the
// slots, and every slot has a replica.
func settle(t *testing.T, nodes []*node) {
	t.Helper()
	if len(nodes) == 1 {
		return
	}
	eventually(t, func() error {
		for _, n := range nodes {
			s := n.status(t)
			owned, err := strconv.Atoi(s["slots_owned"])
			must(t, err)
			if s["state"] != "ok" || s["voters_alive"] != strconv.Itoa(min(len(nodes), 3)) ||
				owned < 16384/len(nodes) || s["slots_to_move"] != "0" || s["slots_without_replica"] != "0" {
				return fmt.Errorf("the cluster has not settled: %v", s)
			}
		}
		return nil
	})
}

// owners returns a function that finds the member with the buckets of a key or client, until slots move.
func owners(t *testing.T, members []*node) func(key string) *node {
	t.Helper()
	if len(members) == 1 {
		return func(string) *node { return members[0] }
	}
	ranges, err := members[0].do("RL.SLOT.LIST").ToAny()
	must(t, err)
	return func(key string) *node {
		slot := int64(state.Slot([]byte(key)))
		for _, r := range ranges.([]any) {
			fields := r.([]any) // first, last, owner
			for _, n := range members {
				if fields[0].(int64) <= slot && slot <= fields[1].(int64) && fields[2] == n.name {
					return n
				}
			}
		}
		t.Fatalf("none of the members owns slot %d: %v", slot, ranges)
		return nil
	}
}

// awaitApplied waits until all members have applied what any of them has.
func awaitApplied(t *testing.T, members []*node) {
	t.Helper()
	applied := func(n *node) int {
		index, err := strconv.Atoi(n.status(t)["applied"])
		must(t, err)
		return index
	}
	latest := 0
	for _, n := range members {
		latest = max(latest, applied(n))
	}
	for _, n := range members {
		eventually(t, func() error {
			if index := applied(n); index < latest {
				return fmt.Errorf("%s has applied entry %d of %d", n.name, index, latest)
			}
			return nil
		})
	}
}
