package upgrade_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// patience bounds every wait, so that a test fails instead of hanging.
const patience = 2 * time.Minute

const clusterStatus = "RL.CLUSTER.STATUS"

// node is a member or a gateway, as a process or in simulated time.
type node struct {
	*harness.Node

	kept    string // the flags that its data depends on
	gateway bool
	running bool
	client  *harness.Client
	web     *http.Client

	// inService keeps requests away from a restarting node, as a load balancer would, and apart on its connection.
	inService sync.Mutex
}

// cluster is a standalone node, or members with their gateways.
type cluster struct {
	t     *testing.T
	nodes []*node
	level int           // the feature level of the release that stores the data
	lead  time.Duration // if set, how long storing the quotas may take before their billing date

	keepsCounts bool // as in release

	slots   []any    // the reply to RL.SLOT.LIST when the cluster last settled
	written bool     // some nodes may not have applied the last change yet
	buckets []string // the copies of the folders of buckets, for which $BUCKETS stands in a step
}

// add adds a node that does not run yet. With --on-error error, every decision comes from the bucket's owner.
func (c *cluster) add(name, kept string, flags ...string) *node {
	n := &node{Node: harness.NewNode(c.t, name), kept: kept, web: servertest.HTTPClient(c.t)}
	n.Flags = slices.Concat(strings.Fields(kept), []string{"--on-error", "error"}, flags)
	if !strings.Contains(kept, "--bus-addr") { // a standalone node or a gateway
		n.SecretFile = ""
	}
	c.nodes = append(c.nodes, n)
	return n
}

// newProcesses prepares a standalone node, or a cluster that the first node bootstraps.
func newProcesses(t *testing.T, r release, size int, flags ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, level: r.level, keepsCounts: r.keepsCounts}
	discovery := []string{"--bootstrap-expect", "1"}
	for i := range size {
		name := fmt.Sprint("n", i+1)
		if size == 1 {
			c.add(name, "", c.processFlags(flags)...).Program = r.program
			break
		}
		bus := servertest.FreeAddr(t)
		kept := "--bus-addr " + bus
		if r.level >= 7 {
			kept += " --failure-zone zone-" + name
		}
		c.add(name, kept, append(c.processFlags(flags), discovery...)...).Program = r.program
		if i == 0 {
			discovery = []string{"--join", bus}
		}
	}
	return c
}

// processFlags adds long timeouts, which keep a slow node on a busy machine from losing its slots.
func (c *cluster) processFlags(flags []string) []string {
	all := append([]string{"--raft-multiplier", "3", "--drain-timeout", "20s"}, flags...)
	if c.level >= 5 {
		all = append(all, "--http-addr", "127.0.0.1:0")
	}
	if c.level >= 9 {
		all = append(all, "--auto-drain=false")
	}
	return all
}

// running returns the members and gateways that run.
func (c *cluster) running() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.running })
}

// members returns the members that run.
func (c *cluster) members() []*node {
	return slices.DeleteFunc(c.running(), func(n *node) bool { return n.gateway })
}

// start starts the nodes, and waits until all are ready.
func (c *cluster) start(nodes ...*node) {
	t := c.t
	t.Helper()
	for _, n := range nodes {
		server := n.Start(t).Server
		t.Cleanup(func() {
			server.Signal(t, syscall.SIGKILL) // handing over the slots would take longer
			_ = server.Wait(t)
			if strings.Contains(server.Log.String(), "the cluster state differs") {
				t.Errorf("%s has found that the members' states differ", n.Name)
			}
		})
	}
	for _, n := range nodes {
		n.ExpectReady(t)
		n.client, n.running = harness.Dial(t, n.Addr, nil), true
		_, err := n.send("HELLO", "3")
		must(t, err)
	}
}

// stop sends a signal to the nodes, and waits until all have exited.
func (c *cluster) stop(signal syscall.Signal, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		n.client.Close()
		n.running = false
		n.Signal(c.t, signal)
	}
	for _, n := range nodes {
		if err := n.Wait(c.t); err != nil && signal != syscall.SIGKILL {
			c.t.Fatalf("%s: %v", n.Name, err)
		}
	}
}

// restart stops a node, starts it with a program, and waits until the cluster has settled.
func (c *cluster) restart(n *node, program string) {
	c.t.Helper()
	func() {
		n.inService.Lock()
		defer n.inService.Unlock()
		c.stop(syscall.SIGTERM, n)
		n.Program = program
		c.start(n)
	}()
	c.settle()
}

// eventually polls check until it returns nil.
func (c *cluster) eventually(check func() error) {
	c.t.Helper()
	deadline, tick := time.After(patience), time.Tick(50*time.Millisecond)
	for err := check(); err != nil; err = check() {
		select {
		case <-tick:
		case <-deadline:
			c.t.Fatalf("after %s: %v", patience, err)
		}
	}
}

// await waits until a request gets its reply from every member.
func (c *cluster) await(s step) {
	c.t.Helper()
	for _, n := range c.members() {
		c.eventually(func() error { return c.try(n, s) })
	}
}

func (c *cluster) status(n *node, name string) string {
	c.t.Helper()
	return field(c.ask(n, clusterStatus), name)
}

// number returns a field of a request's reply.
func (c *cluster) number(n *node, request, name string) int {
	c.t.Helper()
	reply := c.ask(n, request)
	number, err := strconv.Atoi(field(reply, name))
	if err != nil {
		c.t.Fatalf("%s: %s: there is no number %s in %s", n.Name, request, name, reply)
	}
	return number
}

// settle waits until up to three members are voters, all own equal shares of the slots, and every slot has a replica.
func (c *cluster) settle() {
	c.t.Helper()
	members := c.members()
	if len(members) == 1 {
		return
	}
	const stable = "state=ok members_alive=%d voters_alive=3 slots_to_move=0 slots_without_replica=0"
	c.eventually(func() error {
		for _, n := range members {
			if err := c.try(n, step{clusterStatus, having(stable, len(members))}); err != nil {
				return err
			}
			owned := c.number(n, clusterStatus, "slots_owned")
			if owned < 16384/len(members) && c.status(n, "rebalance") == "on" {
				return fmt.Errorf("%s owns only %d slots", n.Name, owned)
			}
		}
		return nil
	})
	c.slots = c.send(members[0], "RL.SLOT.LIST").([]any)
	c.written = true
}

// owner returns the member with the buckets of a key or client.
func (c *cluster) owner(key string) *node {
	members, slot := c.members(), int(state.Slot([]byte(key)))
	for _, run := range c.slots {
		fields := run.([]any) // first, last, owner
		last, _ := strconv.Atoi(fields[1].(string))
		found := slices.IndexFunc(members, func(n *node) bool { return n.Name == fields[2] })
		if slot <= last && found >= 0 {
			return members[found]
		}
	}
	return members[0]
}

// awaitApplied waits until all nodes have applied the last change.
func (c *cluster) awaitApplied() {
	c.t.Helper()
	if !c.written {
		return
	}
	c.written = false
	latest := 0
	for _, n := range c.members() {
		latest = max(latest, c.number(n, clusterStatus, "applied"))
	}
	for _, n := range c.running() {
		c.eventually(func() error {
			if index := c.number(n, clusterStatus, "applied"); index < latest {
				return fmt.Errorf("%s has applied entry %d of %d", n.Name, index, latest)
			}
			return nil
		})
	}
}

// send returns the reply to a command as values.
func (c *cluster) send(n *node, words ...string) any {
	c.t.Helper()
	n.inService.Lock()
	defer n.inService.Unlock()
	reply, err := n.send(words...)
	must(c.t, err)
	return reply
}

// ask returns the reply to a request. A process gets the request again after an error, because a busy machine can
// cost it its lease or its leader. In simulated time, every error fails the test.
func (c *cluster) ask(n *node, request string) (reply string) {
	c.t.Helper()
	c.eventually(func() (err error) {
		if reply, err = n.ask(request); err == nil {
			return nil
		}
		err = fmt.Errorf("%s: %s: %w", n.Name, request, err)
		if servertest.Network(c.t) != nil || strings.Contains(err.Error(), ": ERR ") {
			c.t.Fatal(err)
		}
		return err
	})
	return reply
}

func (c *cluster) try(n *node, s step) error {
	c.t.Helper()
	if got := c.ask(n, s.request); !s.accepts(got) {
		return fmt.Errorf("%s: %s\n%s", n.Name, s.request, difference(got, s.reply))
	}
	return nil
}

func isDecision(request string) bool {
	return slices.Contains([]string{"RL.ALLOW", "RL.CHECK", "envoy", "proxy"}, strings.Fields(request)[0])
}

// tell sends a request that stores something. A decision goes to its key's owner, because a release gives up on
// a forwarded request after 100 ms, and may have charged it.
func (c *cluster) tell(format string, args ...any) {
	c.t.Helper()
	request := fmt.Sprintf(format, args...)
	if isDecision(request) {
		c.awaitApplied()
		c.ask(c.owner(arguments(request)[1]), request)
		return
	}
	c.written = true
	c.ask(c.members()[0], request)
}

// record returns a request with the reply that it gets now. If fields are named, the reply has only those.
func (c *cluster) record(request string, fields ...string) step {
	c.t.Helper()
	c.awaitApplied()
	reply := c.ask(c.members()[0], request)
	if len(fields) == 0 {
		return step{request, reply}
	}
	var words []string
	for _, name := range fields {
		words = append(words, name+"="+field(reply, name))
	}
	return step{request, having("%s", strings.Join(words, " "))}
}

// run runs a subcommand against a node, with the node's own program, and returns its output.
func (c *cluster) run(n *node, args ...string) string {
	c.t.Helper()
	c.awaitApplied()
	c.written = true
	return run(c.t, n.Program, append(args, "--url", n.adminURL())...)
}

// run runs a subcommand, which must succeed, and returns its output. An empty program is the current code.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	var result servertest.Result
	if program == "" {
		result = harness.Run(t, args...)
	} else {
		result = servertest.RunToEnd(t, harness.Command(t, program, args...))
	}
	if result.Exit != 0 {
		t.Fatalf("rlserver %q: %+v", args, result)
	}
	return result.Stdout
}

// check sends requests that change nothing through every node. Only members have a history and domains to export.
func (c *cluster) check(lists ...[]step) {
	c.t.Helper()
	c.awaitApplied()
	for _, n := range c.running() {
		for _, s := range slices.Concat(lists...) {
			if n.gateway && strings.HasPrefix(s.request, "GET ") {
				continue
			}
			if err := c.try(n, s); err != nil {
				c.t.Error(err)
			}
		}
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// change takes each step once, through the members in turn.
func (c *cluster) change(steps []step) {
	c.t.Helper()
	for i, s := range steps {
		members, words := c.members(), arguments(s.request)
		n := members[i%len(members)]
		switch words[0] {
		case "start":
			unnamed := func(n *node) bool { return !slices.Contains(words, n.Name) }
			c.start(slices.DeleteFunc(slices.Clone(c.nodes), unnamed)...)
			c.await(step{clusterStatus, having("slots_awaiting_counts=0")})
			c.settle()
		case "rlserver":
			if at := slices.Index(words, "$BUCKETS"); at >= 0 {
				words = slices.Replace(words, at, at+1, c.buckets...)
			}
			if at := slices.Index(words, "$FILE"); at >= 0 {
				words[at] = servertest.WriteFile(c.t, "file.csv", s.reply+"\n")
			}
			c.run(n, words[1:]...)
		default:
			c.awaitApplied()
			if err := c.try(n, s); err != nil {
				c.t.Error(err)
			}
			c.written = words[0] == "RL.POLICY.SET"
		}
	}
}

// finish checks the stored data, makes the script's changes, and checks their results.
func (c *cluster) finish(s *script) {
	c.t.Helper()
	c.check(s.always, s.before)
	c.change(s.changes)
	c.check(s.after)
}
