package clients

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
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

// checkClustered checks the output of a cluster program. It counts the allowed requests in three rounds over 30
// keys with a limit of 2, in a pipeline of 30, and in 5 policy checks. Each fallback may change a count by one.
func checkClustered(t *testing.T, output string, fallbacks int) {
	t.Helper()
	const format = "allow %d\nallow %d\nallow %d\npipeline %d\ncheck %d\n"
	var got [5]int
	if _, err := fmt.Sscanf(output, format, &got[0], &got[1], &got[2], &got[3], &got[4]); err != nil {
		t.Fatalf("output:\n%s\n%v", output, err)
	}
	if output != fmt.Sprintf(format, got[0], got[1], got[2], got[3], got[4]) {
		t.Errorf("the output has more than the five counts:\n%s", output)
	}
	for i, want := range [...]int{30, 30, 0, 30, 5} {
		if got[i] < want-fallbacks || got[i] > want+fallbacks {
			t.Errorf("line %d has %d after %d fallbacks, want %d:\n%s", i+1, got[i], fallbacks, want, output)
		}
	}
}

// TestClusteredClients runs each Redis Cluster client against three nodes, once with forwarding and
// once with --redirect.
//
// If the machine stalls, a node may drop a silent connection to another, and the fallback decides. The mode
// closed charges nothing afterwards, so that does not reach into the counts of the next program.
func TestClusteredClients(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"forward", "redirect"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			flags := []string{"--on-error", "closed"}
			if mode == "redirect" {
				flags = append(flags, "--redirect")
			}
			ports := startSteadyCluster(t, flags...)
			setPolicyEverywhere(t, ports)
			t.Run("redis-cli --cluster", func(t *testing.T) { checkWithRedisCLI(t, ports[0], len(ports)) })
			disturbed := 0 // the number of programs that got a fallback
			for i, c := range clusteredClients() {
				t.Run(c.name, func(t *testing.T) {
					t.Logf("%s %s", c.name, c.requireVersion(t))
					defer flush(t, ports)
					first := i % clusterNodes
					before, fallbacksBefore := allowCalls(t, ports), closedFallbacks(t, ports)
					args := append(append(c.run[1:], "127.0.0.1", ports[first]), c.args...)
					if mode == "redirect" && c.onRedirect != "" {
						args = append(args, c.onRedirect)
					}
					output := mustRun(t, c.run[0], args...)
					fallbacks := closedFallbacks(t, ports) - fallbacksBefore
					if fallbacks > 0 {
						disturbed++
					}
					checkClustered(t, output, fallbacks)
					for n, calls := range allowCalls(t, ports) {
						if calls == before[n] && (mode == "redirect" || c.name != "redis-cli") {
							t.Errorf("node %d received no requests", n+1)
						}
					}
				})
			}
			if disturbed > len(clusteredClients())/2 {
				t.Errorf("%d programs got a fallback, so their counts prove little", disturbed)
			}
			t.Run("redis-py's policies", func(t *testing.T) { checkPoliciesWithRedisPy(t, ports[0]) })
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

// checkPoliciesWithRedisPy sets, lists and deletes with the forms that the manual shows for RedisCluster.
func checkPoliciesWithRedisPy(t *testing.T, port string) {
	t.Helper()
	for _, version := range []string{"5", "6", "7", "8"} {
		c := pythonClient(version, "clustered_policies.py", 2)
		c.requireVersion(t)
		output := mustRun(t, c.run[0], append(c.run[1:], "127.0.0.1", port)...)
		if !strings.Contains(output, "'logins'") || !strings.HasSuffix(output, "deleted 1 1\n") {
			t.Errorf("%s: %s", c.name, output)
		}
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

// waitForSlotMap waits until all nodes return the same CLUSTER SLOTS reply and each node owns
// slots.
func waitForSlotMap(t *testing.T, ports []string) {
	t.Helper()
	servertest.Eventually(t, "the same slots on all nodes", func() bool { return haveSameSlotMap(t, ports) })
}

func haveSameSlotMap(t *testing.T, ports []string) bool {
	t.Helper()
	first := sendCommand(t, "127.0.0.1:"+ports[0], "CLUSTER", "SLOTS")
	allOwn := strings.Contains(sendCommand(t, "127.0.0.1:"+ports[0], "CLUSTER", "INFO"), "cluster_size:"+strconv.Itoa(len(ports)))
	return allOwn && !slices.ContainsFunc(ports, func(port string) bool {
		return sendCommand(t, "127.0.0.1:"+port, "CLUSTER", "SLOTS") != first
	})
}

// setPolicyEverywhere sets the policy "logins" and waits until all nodes have it.
func setPolicyEverywhere(t *testing.T, ports []string) {
	t.Helper()
	sendCommand(t, "127.0.0.1:"+ports[0], "RL.POLICY.SET", "logins", "LIMIT", "1000", "WINDOW", "1h")
	servertest.Eventually(t, "the policy on all nodes", func() bool {
		for _, port := range ports {
			if sendCommand(t, "127.0.0.1:"+port, "RL.POLICY.GET", "logins") == "null" {
				return false
			}
		}
		return true
	})
}

// allowCalls returns the number of RL.ALLOW calls that each node has received.
func allowCalls(t *testing.T, ports []string) []int {
	t.Helper()
	return infoCounts(t, ports, "commandstats", `cmdstat_rl\.allow:calls=(\d+)`)
}

// closedFallbacks returns the number of requests that all nodes together have denied without an owner.
func closedFallbacks(t *testing.T, ports []string) (sum int) {
	t.Helper()
	for _, n := range infoCounts(t, ports, "ratelimit", `fallbacks:.*closed=(\d+)`) {
		sum += n
	}
	return sum
}

// infoCounts returns, for each node, the number that pattern captures in a section of INFO, or 0.
func infoCounts(t *testing.T, ports []string, section, pattern string) []int {
	t.Helper()
	counts := make([]int, len(ports))
	for i, port := range ports {
		reply := sendCommand(t, "127.0.0.1:"+port, "INFO", section)
		info, err := strconv.Unquote(reply)
		if err != nil {
			t.Fatalf("INFO %s: %s", section, reply)
		}
		if match := regexp.MustCompile(pattern).FindStringSubmatch(info); match != nil {
			counts[i], _ = strconv.Atoi(match[1])
		}
	}
	return counts
}
