package faults_test

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// rho is the largest allowed relative error of a clock's rate. See package lease.
const rho = 0.01

// callers is a set of connections that repeat one command through any node. It records
// the allowed requests and all invalid replies.
type callers struct {
	stop chan struct{}
	wait sync.WaitGroup

	mu      sync.Mutex
	passed  []harness.Admission
	counted int            // replies from the key's owner, not from the denial cache or a fallback
	latest  time.Time      // send time of the latest request that the key's owner decided
	fell    int            // fallbacks: decisions made because the key's owner did not answer
	asked   int            // all replies
	wrong   map[string]int // invalid replies and their counts
	slowest time.Duration
}

const (
	callEvery    = 5 * time.Millisecond // time between two requests on one connection
	callPatience = time.Second          // a client waits this long for a reply, then tries the next node
)

// call starts n clients that each send a command to one of the nodes every 5 ms (callEvery), until
// they are stopped or the test ends.
func call(t *testing.T, nodes []*harness.Node, n int, command string) *callers {
	t.Helper()
	c := &callers{stop: make(chan struct{}), wrong: map[string]int{}}
	for i := range n {
		c.wait.Go(func() { c.run(nodes, i, command) })
	}
	t.Cleanup(c.end)
	return c
}

func (c *callers) run(nodes []*harness.Node, i int, command string) {
	tick := time.NewTicker(callEvery)
	defer tick.Stop()
	var conn *harness.Client
	for {
		select {
		case <-c.stop:
			if conn != nil {
				conn.Close()
			}
			return
		case <-tick.C:
		}
		if conn == nil {
			i++
			var err error
			if conn, err = nodes[i%len(nodes)].Connect(); err != nil { // the node is down; try the next one
				conn = nil
				continue
			}
		}
		if !c.sendOne(conn, command) {
			conn.Close()
			conn = nil
		}
	}
}

// isRefusal reports whether a node has executed nothing, because it is not ready. Either its start has taken over a
// second, as during an election, or the leader cannot call it and it has missed a change.
func isRefusal(reply string) bool { return strings.HasPrefix(reply, "-LOADING ") }

// excuseRefusals stops the clients, and forgets the refusals. It is for a test that starts nodes
// without a majority, or changes policies while links are cut.
func (c *callers) excuseRefusals() {
	c.end()
	maps.DeleteFunc(c.wrong, func(reply string, _ int) bool { return isRefusal(reply) })
}

// sendOne sends one request, and reports whether the node answered.
func (c *callers) sendOne(conn *harness.Client, command string) bool {
	sent := time.Now()
	if err := conn.SetDeadline(sent.Add(callPatience)); err != nil {
		return false
	}
	reply, err := conn.Try(command)
	if err != nil {
		return false
	}
	c.record(sent, time.Now(), reply)
	return true
}

// record records a reply of RL.CHECK or RL.ALLOW.
func (c *callers) record(sent, answered time.Time, reply string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked++
	c.slowest = max(c.slowest, answered.Sub(sent))
	if strings.HasSuffix(reply, " :2]") {
		c.fell++
	}
	if strings.HasSuffix(reply, " :0]") {
		c.counted++
		if sent.After(c.latest) {
			c.latest = sent
		}
	}
	switch {
	case strings.HasPrefix(reply, "[:1 "):
		c.passed = append(c.passed, harness.Admission{Sent: sent, Answered: answered})
	case !strings.HasPrefix(reply, "[:0 "):
		c.wrong[reply]++
	}
}

// end stops the clients and waits for them.
func (c *callers) end() {
	c.mu.Lock()
	select {
	case <-c.stop:
	default:
		close(c.stop)
	}
	c.mu.Unlock()
	c.wait.Wait()
}

// expectNoneCounted checks for one second that the clients still get replies, but that the key's
// owner decides none of their new requests. Tests call it after the owner has lost its lease.
func (c *callers) expectNoneCounted(t *testing.T) {
	t.Helper()
	from := time.Now()
	_, asked := c.fallbackCounts()
	<-time.After(time.Second)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.latest.After(from) {
		t.Errorf("a request was counted that was sent %s after none could be", c.latest.Sub(from))
	}
	if c.asked == asked {
		t.Error("nothing was answered")
	}
}

// ownerDecisions returns how many requests the key's owner has allowed or denied so far. Cached
// denials and decisions that other nodes made without the owner do not count.
func (c *callers) ownerDecisions() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counted
}

// stopAndCheck stops the clients, and checks that some request was allowed and no reply was an
// error. If strict is set, it also checks that the rate limit (testLimit) held in every interval.
func (c *callers) stopAndCheck(t *testing.T, strict bool) {
	t.Helper()
	c.end()
	over := maxExcess(c.passed)
	t.Logf("%d of %d passed, %d were counted, at worst %d too many; the slowest answer took %s",
		len(c.passed), c.asked, c.counted, over, c.slowest.Round(time.Millisecond))
	if strict && over > 0 {
		t.Errorf("%d too many passed", over)
	}
	if len(c.passed) == 0 {
		t.Error("nothing passed")
	}
	for _, reply := range slices.Sorted(maps.Keys(c.wrong)) {
		t.Errorf("%d times: %s", c.wrong[reply], reply)
	}
}

// maxExcess returns by how many requests the limit was exceeded in the worst interval, or 0 if it
// never was. The limit is a burst of testLimit plus testLimit per second, on a server clock that may
// run 1% fast (rho).
func maxExcess(all []harness.Admission) int {
	r := harness.Oracle{MaxAllowed: func(within time.Duration) int {
		return testLimit + int(testLimit*(1+rho)*within.Seconds())
	}}
	return r.Excess(all)
}

// fallbackCounts returns how many replies were fallbacks (decisions made because the key's owner did
// not answer), and the number of all replies.
func (c *callers) fallbackCounts() (fell, asked int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fell, c.asked
}
