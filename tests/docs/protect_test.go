package docs_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

const protectPage = "../../docs/start/protect-an-api.md"

// TestProtectAnAPI runs that guide like TestTutorials: as it is written, and with three nodes and a
// gateway in place of its server.
func TestProtectAnAPI(t *testing.T) {
	steps := readPage(t, protectPage)
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		r := newRunner(t)
		r.env = midMonth(1)
		for _, s := range steps {
			r.runStep(t, protectPage, s)
		}
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		startGuideCluster(t).run(t, steps)
	})
	t.Run("a node is killed before the upgrade", func(t *testing.T) {
		t.Parallel()
		upgrade := firstWith(steps, "clients set "+customer+" --tier pro")
		if upgrade < 0 {
			t.Fatalf("the guide does not upgrade %s", customer)
		}
		c := startGuideCluster(t)
		c.run(t, steps[:upgrade])
		c.killOwner(t)
		c.run(t, steps[upgrade:])
	})
}

// customer is the client whose used units must outlast its upgrade.
const customer = "acme"

// midMonth returns the environment that sets a server's clock to the 15th of a later month, far from
// the end of a quota. A clock in the past would make the deadlines of connections expire.
func midMonth(monthsAhead time.Month) []string {
	year, month, _ := time.Now().UTC().Date()
	ahead := time.Until(time.Date(year, month+monthsAhead, 15, 12, 0, 0, 0, time.UTC))
	return []string{faultinject.WallSteps + "=" + ahead.String()}
}

// guideCluster runs a page whose HTTP requests go to a gateway, and whose commands go to a Raft follower.
type guideCluster struct {
	runner  *runner
	nodes   []*harness.Node // those that live
	gateway *harness.Node
}

// startGuideCluster starts a cluster whose leader owns the customer's buckets and updates the gateway.
func startGuideCluster(t *testing.T) *guideCluster {
	t.Helper()
	c := &guideCluster{runner: newRunner(t)}
	env := midMonth(1)
	secret := servertest.WriteFile(t, "gateway-secret", "the secret of the guide's gateway\n")
	flags := []string{"--gateway-secret-file", secret, "--raft-multiplier", "3"}
	for _, name := range []string{"n1", "n2", "n3"} {
		n := harness.NewNode(t, name)
		n.Flags = flags
		n.Env = env
		c.nodes = append(c.nodes, n)
	}
	harness.WaitBalanced(t, harness.Bootstrap(t, c.nodes...))
	leader, followers := harness.WaitLeader(t, c.nodes...)
	c.runner.node = followers[0]
	if c.owner(t) != leader {
		leader.Do(t, fmt.Sprintf("RL.SLOT.MOVE %[1]d %[1]d %s", state.Slot([]byte(customer)), leader.Name))
	}
	c.gateway = &harness.Node{Name: "gateway", Dir: "no directory is needed", Flags: flags, Env: env}
	c.gateway.Start(t, "--role", "gateway", "--join", leader.BusAddr, "--http-addr", c.runner.address+":9379")
	c.gateway.ExpectReady(t)
	return c
}

// run runs the steps, except for those that start and stop the page's own server. A change needs a
// moment to reach the other processes, so each step waits for that.
func (c *guideCluster) run(t *testing.T, steps []step) {
	t.Helper()
	for _, s := range steps {
		if strings.HasPrefix(s.command, "rlserver --") || strings.HasPrefix(s.command, "kill ") {
			continue
		}
		c.waitUntilStable(t)
		c.runner.runStep(t, protectPage, s)
	}
}

// waitUntilStable waits until the living nodes serve all slots, and every process has all changes.
func (c *guideCluster) waitUntilStable(t *testing.T) {
	t.Helper()
	servertest.Within(t, 4*servertest.Timeout, "a stable cluster", func() bool {
		applied := c.gateway.Status(t)["applied"]
		owned := 0
		for _, n := range c.nodes {
			status := n.Status(t)
			if status["applied"] != applied || status["state"] != "ok" || status["slots_to_move"] != "0" {
				return false
			}
			owned += n.SlotsOwned(t)
		}
		return owned == state.Slots
	})
}

// killOwner sends SIGKILL to the owner of the customer's buckets. It first waits for the replicas,
// because a crash may lose the last charges.
func (c *guideCluster) killOwner(t *testing.T) {
	t.Helper()
	harness.WaitReplicated(t, servertest.Timeout, c.nodes...)
	owner := c.owner(t)
	t.Logf("killing %s; the leader is %s", owner.Name, owner.Status(t)["leader"])
	owner.Kill(t)
	c.nodes = (&harness.Cluster{Nodes: c.nodes}).Others(owner)
	c.waitUntilStable(t)
	_, followers := harness.WaitLeader(t, c.nodes...)
	c.runner.node = followers[0]
}

func (c *guideCluster) owner(t *testing.T) *harness.Node {
	t.Helper()
	all := harness.Cluster{Nodes: c.nodes}
	for _, n := range c.nodes {
		if slices.Contains(all.SlotsOf(t, n), state.Slot([]byte(customer))) {
			return n
		}
	}
	t.Fatalf("no node owns the buckets of %s", customer)
	return nil
}
