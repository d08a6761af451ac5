package clients

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/servertest"
)

// clustered describes a test program that uses a library's Redis Cluster client.
type clustered struct {
	client

	// onRedirect is an extra program argument, passed if the nodes run with --redirect.
	onRedirect string
}

func clusteredClients() []clustered {
	node := func(name, script, library, onRedirect string) clustered {
		return clustered{nodeClient(name, script, library, 0), onRedirect}
	}
	return []clustered{
		{client: goClient("go-redis", "clustered", "github.com/redis/go-redis/v9", 3, "go-redis")},
		{client: goClient("rueidis", "clustered", "github.com/redis/rueidis", 3, "rueidis")},
		{client: client{
			name: "redis-py", run: []string{"/usr/bin/python3", "python/clustered.py"},
			version: []string{"/usr/bin/python3", "-c", "import redis; print(redis.__version__)"}, install: byApt + "python3-redis",
		}},
		{client: pythonClient("7", "clustered.py", 2)},
		{client: pythonClient("8", "clustered.py", 3)},
		{client: javaClient("Jedis", "JedisClustered", "jedis", 3)},
		{client: javaClient("Lettuce", "LettuceClustered", "lettuce-core", 3)},
		node("ioredis 5", "ioredis-clustered.mjs", "ioredis-5", "redirects"),
		node("ioredis 6", "ioredis-clustered.mjs", "ioredis-6", "redirects"),
		node("node-redis 4", "node-redis-clustered.mjs", "redis-4", ""),
		node("node-redis 5", "node-redis-clustered.mjs", "redis-5", ""),
		node("node-redis 6", "node-redis-clustered.mjs", "redis-6", ""),
		{client: client{
			name: "redis-cli", run: []string{"sh", "shell/clustered.sh"},
			version: []string{"sh", "-c", "redis-cli --version | sed 's/redis-cli //'"}, install: byApt + "redis-tools",
		}},
	}
}

// wantClustered is the expected output of each cluster program. It counts the allowed requests in
// three rounds over 30 keys with a limit of 2, in a pipeline of 30, and in 5 policy checks.
const wantClustered = "allow 30\nallow 30\nallow 0\npipeline 30\ncheck 5\n"

// TestClusteredClients runs each Redis Cluster client against three nodes, once with forwarding and
// once with --redirect.
func TestClusteredClients(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"forward", "redirect"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			var flags []string
			if mode == "redirect" {
				flags = []string{"--redirect"}
			}
			ports := startCluster(t, flags...)
			waitForBalance(t, ports)
			waitForSlotMap(t, ports)
			t.Run("redis-cli --cluster", func(t *testing.T) { checkWithRedisCLI(t, ports[0], len(ports)) })
			for i, c := range clusteredClients() {
				t.Run(c.name, func(t *testing.T) {
					t.Logf("%s %s", c.name, c.requireVersion(t))
					defer clean(t, ports)
					first := i % clusterNodes
					before := allowCalls(t, ports)
					args := append(append(c.run[1:], "127.0.0.1", ports[first]), c.args...)
					if mode == "redirect" && c.onRedirect != "" {
						args = append(args, c.onRedirect)
					}
					setPolicyEverywhere(t, ports)
					if got := mustRun(t, c.run[0], args...); got != wantClustered {
						t.Errorf("output:\n%s\nwant\n%s", got, wantClustered)
					}
					for n, calls := range allowCalls(t, ports) {
						if calls == before[n] && (mode == "redirect" || c.name != "redis-cli") {
							t.Errorf("node %d received no requests", n+1)
						}
					}
				})
			}
			t.Run("redis-benchmark", func(t *testing.T) {
				if _, err := exec.LookPath("redis-benchmark"); err != nil {
					servertest.Missing(t, "%s, from %s", "redis-benchmark", byApt+"redis-tools")
				}
				before := allowCalls(t, ports)
				out := mustRun(t, "redis-benchmark", "-h", "127.0.0.1", "-p", ports[0], "--cluster", "-q", "-n", "3000", "-r", "100", "RL.ALLOW", "{tag}:__rand_int__", "10", "1s")
				t.Logf("%s", out)
				sum := 0
				for n, calls := range allowCalls(t, ports) {
					if calls == before[n] {
						t.Errorf("node %d received no requests", n+1)
					}
					sum += calls - before[n]
				}
				if sum < 3000 {
					t.Errorf("%d decisions were made, want 3000", sum)
				}
			})
		})
	}
}

// checkWithRedisCLI checks that redis-cli --cluster finds the given number of nodes and all slots
// covered. It ignores stderr, where redis-cli reports dead nodes.
func checkWithRedisCLI(t *testing.T, port string, nodes int) {
	t.Helper()
	for _, command := range []string{"check", "info"} {
		r := execute(t, "", "redis-cli", "--cluster", command, "127.0.0.1:"+port)
		if r.exit != 0 || !strings.Contains(r.stdout, fmt.Sprintf("keys in %d masters", nodes)) ||
			command == "check" && !strings.Contains(r.stdout, "All 16384 slots covered") {
			t.Errorf("%s: %+v", command, r)
		}
	}
}

// waitForBalance waits until every node owns an equal share of the slots. Slots stop moving then,
// which matters to clients that do not follow MOVED.
func waitForBalance(t *testing.T, ports []string) {
	t.Helper()
	slotRange := regexp.MustCompile(`\[:(\d+) :(\d+) \["[^"]*" :(\d+)`)
	waitFor(t, "equal shares of the slots", func() bool {
		owned := map[string]int{}
		for _, match := range slotRange.FindAllStringSubmatch(sendCommand(t, "127.0.0.1:"+ports[0], "CLUSTER", "SLOTS"), -1) {
			first, _ := strconv.Atoi(match[1])
			last, _ := strconv.Atoi(match[2])
			owned[match[3]] += last - first + 1
		}
		return !slices.ContainsFunc(ports, func(port string) bool { return owned[port] < 16384/len(ports) })
	})
}

// waitForSlotMap waits until all nodes return the same CLUSTER SLOTS reply and each node owns
// slots.
func waitForSlotMap(t *testing.T, ports []string) {
	t.Helper()
	waitFor(t, "the same slots on all nodes", func() bool {
		map1 := sendCommand(t, "127.0.0.1:"+ports[0], "CLUSTER", "SLOTS")
		for _, port := range ports {
			if !strings.Contains(map1, port) || sendCommand(t, "127.0.0.1:"+port, "CLUSTER", "SLOTS") != map1 {
				return false
			}
		}
		return true
	})
}

// setPolicyEverywhere sets the policy "logins" and waits until all nodes have it.
func setPolicyEverywhere(t *testing.T, ports []string) {
	t.Helper()
	sendCommand(t, "127.0.0.1:"+ports[0], "RL.POLICY.SET", "logins", "LIMIT", "1000", "WINDOW", "1h")
	waitFor(t, "the policy on all nodes", func() bool {
		for _, port := range ports {
			if sendCommand(t, "127.0.0.1:"+port, "RL.POLICY.GET", "logins") == "null" {
				return false
			}
		}
		return true
	})
}

func waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(testTimeout)
	for !condition() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out after %s waiting for %s", testTimeout, what)
		}
	}
}

// allowCalls returns the number of RL.ALLOW calls that each node has received.
func allowCalls(t *testing.T, ports []string) (calls []int) {
	t.Helper()
	for _, port := range ports {
		n := 0
		for line := range strings.Lines(mustRun(t, "redis-cli", "-p", port, "INFO", "commandstats")) {
			if rest, found := strings.CutPrefix(line, "cmdstat_rl.allow:calls="); found {
				text, _, _ := strings.Cut(rest, ",")
				n, _ = strconv.Atoi(text)
			}
		}
		calls = append(calls, n)
	}
	return calls
}
