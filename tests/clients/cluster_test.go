package clients

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// clusterNodes is the size of the smallest cluster that survives the loss of a node.
const clusterNodes = 3

// TestCluster runs each client program against a cluster. A policy must be readable immediately on
// the node that set it, and within two seconds on the others. The programs start on different
// nodes, to cover both the Raft leader and followers.
func TestCluster(t *testing.T) {
	t.Parallel()
	// The programs write policies, which needs a leader. The multiplier avoids elections on a busy machine.
	ports := startSteadyCluster(t, "--raft-multiplier", "4")
	for i, c := range clients() {
		t.Run(fmt.Sprintf("%s/RESP%d", c.name, c.protocol), func(t *testing.T) {
			t.Logf("%s %s", c.name, c.requireVersion(t))
			c.compile(t)
			defer clean(t, ports)
			first := i % clusterNodes
			c.runSnippet(t, "127.0.0.1", slices.Concat(ports[first:], ports[:first])...)
		})
	}
}

// clean deletes all keys and the policy "logins", because the next client program uses the same
// names.
func clean(t *testing.T, ports []string) {
	t.Helper()
	flush(t, ports)
	sendCommand(t, "127.0.0.1:"+ports[0], "RL.POLICY.DEL", "logins")
	for _, port := range ports {
		addr := "127.0.0.1:" + port
		servertest.Eventually(t, "the policy's deletion on "+addr, func() bool {
			return sendCommand(t, addr, "RL.POLICY.GET", "logins") == "null"
		})
	}
}

// flush deletes all keys. It sends DEL through every node, which ends that node's cached denials.
func flush(t *testing.T, ports []string) {
	t.Helper()
	var keys []string
	for _, port := range ports {
		keys = append(keys, strings.Fields(mustRun(t, "redis-cli", "-h", "127.0.0.1", "-p", port, "--scan"))...)
	}
	for _, port := range ports {
		for _, key := range keys {
			reply := sendCommand(t, "127.0.0.1:"+port, "DEL", key)
			if !strings.HasPrefix(reply, ":") && !strings.HasPrefix(reply, "-MOVED ") {
				t.Errorf("DEL %s: %s", key, reply)
			}
		}
	}
}

// startSteadyCluster starts a cluster in which no slot moves, however long the machine stalls. It stops the
// nodes' clocks for leases at a moment when each node holds a lease and an equal share of the slots.
func startSteadyCluster(t *testing.T, flags ...string) []string {
	t.Helper()
	pause := filepath.Join(t.TempDir(), "pause")
	ports := startClusterWith(t, []string{"TEST_PAUSE_FILE=" + pause}, flags...)
	t.Cleanup(func() { _ = os.Remove(pause) }) // the nodes need their clocks to shut down
	servertest.Eventually(t, "leases and equal shares of the slots on all nodes", func() bool {
		if !isSteady(t, ports) {
			return false
		}
		if err := os.WriteFile(pause, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if isSteady(t, ports) {
			return true
		}
		if err := os.Remove(pause); err != nil { // a lease has expired just before the pause
			t.Fatal(err)
		}
		return false
	})
	return ports
}

// isSteady reports whether all nodes hold a lease, own equal shares of the slots and agree on the owners.
func isSteady(t *testing.T, ports []string) bool {
	t.Helper()
	first, _ := strconv.Atoi(ports[0])
	_, body := servertest.HTTPGet(t, fmt.Sprintf("http://127.0.0.1:%d/v1/status", first+1000), "", "")
	var status struct {
		SlotsToMove int `json:"slots_to_move"`
		Nodes       []struct {
			Slots  int
			Serves bool
		}
	}
	if err := json.Unmarshal([]byte(body), &status); err != nil {
		t.Fatalf("%v: %s", err, body)
	}
	for _, node := range status.Nodes {
		if !node.Serves || node.Slots < 16384/len(ports) {
			return false
		}
	}
	return len(status.Nodes) == len(ports) && status.SlotsToMove == 0 && haveSameSlotMap(t, ports)
}

// startCluster starts a cluster with scripts/cluster and returns the client ports. Every node gets
// flags. The processes and data are removed when the test ends.
func startCluster(t *testing.T, flags ...string) []string {
	t.Helper()
	return startClusterWith(t, nil, flags...)
}

// startClusterWith is like startCluster, and adds env to the environment of the nodes.
func startClusterWith(t *testing.T, env []string, flags ...string) []string {
	t.Helper()
	servertest.Long(t)
	script, err := filepath.Abs("../../scripts/cluster")
	if err != nil {
		t.Fatal(err)
	}
	// The script runs ../bin/rlserver relative to itself. Symlinks make that the binary built for
	// the tests.
	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, "scripts"), 0o755); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(home, "scripts", "cluster")
	if err := os.Symlink(script, link); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(serverDir, filepath.Join(home, "bin")); err != nil {
		t.Fatal(err)
	}
	port := clusterPort(t)
	run := func(args ...string) ([]byte, error) {
		cmd := exec.Command(link, args...)
		cmd.Env = append(os.Environ(), "CLUSTER_DIR="+filepath.Join(home, "data"), "CLUSTER_PORT="+strconv.Itoa(port), "CLUSTER_ARGS="+strings.Join(append(flags, "--drain-timeout", "1s"), " "))
		cmd.Env = append(cmd.Env, env...)
		return cmd.CombinedOutput()
	}
	t.Cleanup(func() {
		if out, err := run("wipe"); err != nil {
			t.Errorf("scripts/cluster wipe: %v\n%s", err, out)
		}
	})
	if out, err := run("up", strconv.Itoa(clusterNodes)); err != nil {
		t.Fatalf("scripts/cluster up: %v\n%s", err, out)
	}
	var ports []string
	for n := range clusterNodes {
		ports = append(ports, strconv.Itoa(port+n))
		if _, body := servertest.HTTPGet(t, fmt.Sprintf("http://127.0.0.1:%d/healthcheck", port+2000+n), "", ""); body != "OK" {
			t.Errorf("the HTTP listener of node %d answered %q, want OK", n+1, body)
		}
		conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port+3000+n))
		if err != nil {
			t.Fatalf("the gRPC listener of node %d: %v", n+1, err)
		}
		conn.Close()
	}
	return ports
}

// clusterPort returns a base port for which the client, admin (+1,000), HTTP (+2,000), gRPC (+3,000)
// and bus (+10,000) ports of all nodes are free. All of them are below the ephemeral port range.
func clusterPort(t *testing.T) int {
	t.Helper()
	for range 100 {
		port := 12_000 + 10*rand.IntN(800)
		if allFree(port) && allFree(port+1000) && allFree(port+2000) && allFree(port+3000) && allFree(port+10_000) {
			return port
		}
	}
	t.Fatal("no ports are free for a cluster")
	return 0
}

func allFree(port int) bool {
	for n := range clusterNodes {
		listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port+n)))
		if err != nil {
			return false
		}
		listener.Close()
	}
	return true
}
