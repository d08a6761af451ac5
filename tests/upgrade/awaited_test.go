package upgrade_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// awaitedClient has a quota, a penalty and a key of RL.ALLOW. Its fields say what they must be in the end.
type awaitedClient struct {
	name       string
	quota, key int64 // used units
	penalty    bool
}

// testAwaitedCounts upgrades five nodes while two are dead. The others have bases, and the marks of resets and of a
// flush. Each travels through the release's files and through a handover, and then all counts must return exactly.
func testAwaitedCounts(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 5, "--sync", "always")
	start(t, bin.released, nodes[0])
	start(t, bin.released, nodes[1:]...)
	settle(t, nodes)
	nodes[0].retry(t, strings.Fields("RL.POLICY.SET quota TIER quota "+strings.Replace(quotaWords(), "LIMIT 10", "LIMIT 1000", 1))...)
	nodes[0].retry(t, strings.Fields("RL.POLICY.SET login TIER login LIMIT 1 WINDOW 1h PENALTY 30d")...)
	awaitApplied(t, nodes)
	owner := owners(t, nodes)
	clients := make([]*awaitedClient, 200)
	for i := range clients {
		c := &awaitedClient{name: fmt.Sprint("client", i), penalty: true}
		clients[i] = c
		c.use(t, owner(c.name), 100+i)
		for range 2 {
			owner(c.name).retry(t, "RL.CHECK", c.name, "TIER", "login")
		}
	}
	awaitReplicas(t, nodes)

	alive, dead := splitByVote(t, nodes)
	stop(t, syscall.SIGKILL, dead...)
	settle(t, alive)
	var missing, present []*awaitedClient
	for _, c := range clients {
		if got, _ := usageOf(t, alive[0], c.name, "quota"); got.used == 0 {
			missing = append(missing, c)
		} else {
			present = append(present, c)
		}
	}
	if len(missing) < 4 {
		t.Fatalf("only %d clients had both copies on the dead nodes", len(missing))
	}
	clients = slices.Concat(missing, present) // so both groups get every combination of reset and use

	owner = owners(t, alive)
	alive[0].retry(t, "FLUSHALL")
	for i, c := range clients {
		if i == len(missing)/2 { // the rest is only in the journals
			for _, n := range alive {
				n.retry(t, "RL.SAVE")
			}
		}
		if owner(c.name) == alive[0] {
			c.key = 0
		}
		if i%2 == 1 {
			c.reset(t, owner(c.name))
		}
		if i%4 >= 2 {
			c.use(t, owner(c.name), 10)
		}
	}
	awaitReplicas(t, alive)

	stop(t, syscall.SIGKILL, alive...)
	launch(t, bin.current, alive[:2]...)
	launch(t, bin.released, alive[2])
	awaitReady(t, alive...)
	settle(t, alive)
	restart(t, bin.current, alive[2])
	settle(t, alive)
	owner = owners(t, alive)
	for i, c := range clients {
		if i%3 == 0 {
			c.use(t, owner(c.name), 1)
		}
	}

	launch(t, bin.current, dead[0])
	launch(t, bin.released, dead[1])
	awaitReady(t, dead...)
	for _, n := range nodes {
		awaitStatus(t, n, "slots_awaiting_counts", "0")
	}
	settle(t, nodes)
	for _, c := range clients {
		c.check(t, alive[0])
	}
}

func (c *awaitedClient) use(t *testing.T, owner *node, units int) {
	t.Helper()
	spend(t, owner, units, "RL.CHECK", c.name, "TIER", "quota")
	spend(t, owner, units, "RL.ALLOW", c.name, "1000", window)
	c.quota += int64(units)
	c.key += int64(units)
}

func (c *awaitedClient) reset(t *testing.T, owner *node) {
	t.Helper()
	owner.retry(t, "RL.RESET", c.name)
	owner.retry(t, "RL.RESET", c.name, "POLICY", "quota")
	owner.retry(t, "RL.RESET", c.name, "POLICY", "login")
	*c = awaitedClient{name: c.name}
}

func (c *awaitedClient) check(t *testing.T, n *node) {
	t.Helper()
	if got, _ := usageOf(t, n, c.name, "quota"); got != (count{used: c.quota}) {
		t.Errorf("%s has %+v, want %d used units", c.name, got, c.quota)
	}
	exchange{"RL.ALLOW " + c.name + " 1000 " + window + " COST 0", fmt.Sprint("1 1000 ", 1000-c.key)}.check(t, n)
	login := "1 1 0"
	if c.penalty {
		login = `0 1 0 259\d{7}`
	}
	exchange{"RL.CHECK " + c.name + " TIER login PEEK", login}.check(t, n)
}

// splitByVote returns the voters and the other members.
func splitByVote(t *testing.T, members []*node) (voters, others []*node) {
	t.Helper()
	list, err := members[0].do("RL.NODE.LIST").ToAny()
	must(t, err)
	for _, n := range members {
		if matches(fmt.Sprint(list), "name:"+n.name+" role:nonvoter") == nil {
			others = append(others, n)
		} else {
			voters = append(voters, n)
		}
	}
	return voters, others
}

// awaitReplicas waits until the replicas have all changes from before the call.
func awaitReplicas(t *testing.T, members []*node) {
	t.Helper()
	begun := time.Now()
	for _, n := range members {
		eventually(t, func() error {
			elapsed := time.Since(begun)
			for lag := range strings.FieldsSeq(n.status(t)["replica_lag_ms"]) {
				_, ms, _ := strings.Cut(lag, "=")
				if behind, err := strconv.ParseInt(ms, 10, 64); err != nil || behind >= elapsed.Milliseconds() {
					return fmt.Errorf("a replica of %s is behind: %s", n.name, lag)
				}
			}
			return nil
		})
	}
}
