package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

const quotaLimit = 100

// quotas are the monthly quotas of many clients, with the units that each was allowed.
type quotas struct {
	t    *testing.T
	used []int
}

// simulatedAndReal runs a test in simulated time with few clients, and with real processes and 20,000.
func simulatedAndReal(t *testing.T, test func(t *testing.T, clients int)) {
	t.Helper()
	t.Parallel()
	t.Run("simulated", func(t *testing.T) {
		servertest.Simulate(t, func(t *testing.T) { test(t, 300) })
	})
	t.Run("processes", func(t *testing.T) {
		servertest.BeforeRelease(t)
		test(t, 20_000)
	})
}

func (s *testCluster) newQuotas(t *testing.T, clients int, words string) *quotas {
	t.Helper()
	s.Nodes[0].Do(t, fmt.Sprintf("RL.POLICY.SET quota LIMIT %d WINDOW 1mo ALGO fixed-window %s", quotaLimit, words))
	harness.WaitPolicy(t, s.Nodes, "quota")
	return &quotas{t, make([]int, clients)}
}

func quotaClient(i int) string { return fmt.Sprint(i, "-customer") }

// send sends a command for each client, whose name replaces %s, and returns the replies.
func (q *quotas) send(n *harness.Node, format string) (replies []string) {
	q.t.Helper()
	var commands []string
	for i := range q.used {
		commands = append(commands, fmt.Sprintf(format, quotaClient(i)))
	}
	for part := range slices.Chunk(commands, 100) {
		got, err := exchange(q.t, n, part...)
		if err != nil {
			q.t.Fatal(err)
		}
		replies = append(replies, got...)
	}
	return replies
}

// use asks for units of every quota, and returns the clients that got them.
func (q *quotas) use(n *harness.Node, cost int, words ...string) (passed []int) {
	q.t.Helper()
	for i, reply := range q.send(n, fmt.Sprintf("RL.CHECK %%s COST %d %s", cost, strings.Join(words, " "))) {
		if strings.HasPrefix(reply, "[:1 ") {
			q.used[i] += cost
			passed = append(passed, i)
		}
	}
	return passed
}

func (q *quotas) useAll(n *harness.Node, cost int, words ...string) {
	q.t.Helper()
	if passed := len(q.use(n, cost, words...)); passed != len(q.used) {
		q.t.Fatalf("%d of %d clients got %d units through %s", passed, len(q.used), cost, n.Name)
	}
}

// compare returns how many quotas have fewer and more used units than they were allowed. A check reads those whose slot
// has no copy.
func (q *quotas) compare(n *harness.Node) (fewer, more int) {
	q.t.Helper()
	for i, reply := range q.send(n, "RL.USAGE %s") {
		if used := usedIn(q.t, n, quotaClient(i), reply); used < q.used[i] {
			fewer++
		} else if used > q.used[i] {
			more++
		}
	}
	return fewer, more
}

// usedIn returns the used units in a reply of RL.USAGE. If that was refused, it checks the request with a cost of 0.
func usedIn(t *testing.T, n *harness.Node, request, reply string) int {
	t.Helper()
	if strings.HasPrefix(reply, "-TRYAGAIN slot ") && strings.Contains(reply, "has no copy") {
		var limit, remaining int
		reply = n.Do(t, "RL.CHECK "+request+" COST 0")
		if _, err := fmt.Sscanf(reply, "[:1 :%d :%d", &limit, &remaining); err == nil {
			return limit - remaining
		}
	}
	if !strings.Contains(reply, " used :") {
		t.Fatalf("the usage of %s: %s", request, reply)
	}
	return int(harness.NumberAfter(reply, " used :"))
}

func (q *quotas) expectExact(n *harness.Node) {
	q.t.Helper()
	if fewer, more := q.compare(n); fewer+more > 0 {
		q.t.Errorf("of %d quotas, %d have lost units and %d have too many", len(q.used), fewer, more)
	}
}

// settle waits until all counts are on their replicas and on the disks.
func settle(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	harness.WaitReplicated(t, servedWithin, nodes...)
	for _, n := range nodes {
		n.Do(t, "RL.SAVE")
	}
}

func killAll(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		n.Signal(t, syscall.SIGKILL)
	}
	for _, n := range nodes {
		_ = n.Wait(t) // a killed node ends with an error
	}
}

// expectAllServed waits until the given nodes own all slots, and have replicated them.
func expectAllServed(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	servertest.Within(t, servedWithin, "the takeover", func() bool {
		owned := 0
		for _, n := range nodes {
			owned += n.SlotsOwned(t)
		}
		return owned == state.Slots
	})
	harness.WaitReplicated(t, servedWithin, nodes...)
}

// expectHealed waits until all nodes are back, have returned their counts, and have their share of the slots.
func (s *testCluster) expectHealed(t *testing.T) {
	t.Helper()
	harness.WaitBalanced(t, s.Nodes)
	expectWhole(t, s.Nodes[0].Status(t)["cluster"], s.Nodes)
}

func adminGet(t *testing.T, n *harness.Node, path string) string {
	t.Helper()
	_, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+path, "", "")
	return body
}

// expectFinding checks that the subcommand status and the page both have a text.
func expectFinding(t *testing.T, n *harness.Node, text string) {
	t.Helper()
	status := harness.Run(t, "status", "--url", "http://"+n.AdminAddr)
	if !strings.Contains(strings.Join(strings.Fields(status.Stdout), " "), text) || !strings.Contains(adminGet(t, n, "/"), text) {
		t.Errorf("status or the page lacks %q:\n%+v", text, status)
	}
}
