package upgrade_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/rlserver/rlserver/tests/harness"
)

// awaitedClient has a quota, a penalty and a key of RL.ALLOW. Its fields say what they must be in the end.
type awaitedClient struct {
	name       string
	quota, key int // used units
	penalty    bool
}

// storeAwaited fills five nodes, and kills the two that do not vote. The others get bases, and the marks of resets
// and of a flush. The script starts the two again, and all counts must then return exactly.
func (c *cluster) storeAwaited() *script {
	c.t.Helper()
	c.start(c.nodes[0])
	c.start(c.nodes[1:]...)
	c.settle()
	anchor := farAnchor().Format(anchorLayout)
	c.tell("RL.POLICY.SET quota TIER quota LIMIT 1000 WINDOW 1y ALGO fixed-window ANCHOR %s", anchor)
	c.tell("RL.POLICY.SET login TIER login LIMIT 1 WINDOW 1h PENALTY 30d")
	clients := make([]*awaitedClient, 200)
	for i := range clients {
		a := &awaitedClient{name: fmt.Sprint("client", i), penalty: true}
		clients[i] = a
		c.tellAll(a.use(100 + i))
		c.tell("RL.CHECK %s TIER login", a.name)
		c.tell("RL.CHECK %s TIER login", a.name)
	}
	c.awaitReplicas()

	dead := c.nonvoters()
	c.stop(syscall.SIGKILL, dead...)
	c.settle()
	var missing, present []*awaitedClient
	for _, a := range clients {
		if field(c.record(a.read()).reply, "remaining") == "1000" {
			missing = append(missing, a)
		} else {
			present = append(present, a)
		}
	}
	if len(missing) < 4 {
		c.t.Fatalf("only %d clients had both copies on the dead nodes", len(missing))
	}
	clients = slices.Concat(missing, present[:24]) // both groups get every combination of reset and use

	var flushed *node
	if c.level < 11 { // later releases refuse to flush some of the slots
		flushed = c.members()[0]
		c.ask(flushed, "FLUSHALL")
	}
	for i, a := range clients {
		if i == len(missing)/2 { // the rest is only in the journals
			c.save()
		}
		owner := c.owner(a.name)
		if owner == flushed {
			a.key = 0
		}
		if i%2 == 1 {
			for _, policy := range []string{"", " POLICY quota", " POLICY login"} {
				c.ask(owner, "RL.RESET "+a.name+policy)
			}
			*a = awaitedClient{name: a.name}
		}
		if i%4 >= 2 {
			c.tellAll(a.use(10))
		}
	}
	c.awaitReplicas()

	s := new(script)
	for i, a := range clients {
		s.before = append(s.before, c.record(a.read(), "remaining"))
		if i%3 == 0 {
			s.changes = append(s.changes, a.use(1)...)
		}
		s.after = append(s.after, a.counts()...)
	}
	s.before = append(s.before, c.record(clusterStatus, "slots_awaiting_counts"))
	s.changes = append(s.changes, step{request: "start " + dead[0].Name + " " + dead[1].Name})
	return s
}

// read returns a request for the count that decides now. RL.USAGE is refused while a slot has no copy of its counts.
func (a *awaitedClient) read() string { return "RL.CHECK " + a.name + " TIER quota COST 0" }

// use returns the steps that charge the quota and the key, and notes their units.
func (a *awaitedClient) use(units int) []step {
	a.quota += units
	a.key += units
	return []step{
		{fmt.Sprintf("RL.CHECK %s TIER quota COST %d", a.name, units), having("allowed=1")},
		{fmt.Sprintf("RL.ALLOW %s 1000 %s COST %d", a.name, window, units), having("allowed=1")},
	}
}

func (a *awaitedClient) counts() []step {
	login := having("allowed=1 remaining=0")
	if a.penalty {
		login = having("allowed=0 wait=720h")
	}
	return []step{
		{"RL.USAGE " + a.name + " TIER quota PREVIOUS", having("used=%d previous=null", a.quota)},
		{"RL.ALLOW " + a.name + " 1000 " + window + " COST 0", having("remaining=%d", 1000-a.key)},
		{"RL.CHECK " + a.name + " TIER login PEEK", login},
	}
}

func (c *cluster) nonvoters() []*node {
	c.t.Helper()
	list := c.record("RL.NODE.LIST").reply
	votes := func(n *node) bool { return !strings.Contains(list, "name="+n.Name+" role=nonvoter") }
	return slices.DeleteFunc(c.members(), votes)
}

// awaitReplicas waits until the replicas have all changes from before the call.
func (c *cluster) awaitReplicas() {
	c.t.Helper()
	var nodes []*harness.Node
	for _, n := range c.members() {
		nodes = append(nodes, n.Node)
	}
	harness.WaitReplicated(c.t, patience, nodes...)
}

// save makes every member write a snapshot of its buckets.
func (c *cluster) save() {
	c.t.Helper()
	for _, n := range c.members() {
		c.ask(n, "RL.SAVE")
	}
}
