package faults_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	maxHolders = 2
	// holderLease is how long a request may occupy a unit of the concurrency limit. It is longer
	// than the takeover of a failed node's slots, so the test notices if the new owner frees the
	// unit early.
	holderLease = 3 * time.Second
)

// idLoad sends requests with IDs for one client, and retries each call until the owner of the
// client's slot answers. It checks that retries charge nothing twice, that ending a request with its
// final cost frees no more than its unused units, and that a strict (ONLOSS empty) concurrency limit
// is never exceeded.
type idLoad struct {
	stop     func()
	finished [3]atomic.Int64 // finished requests of the tiers "retried", "settled" and "holders"
	refused  atomic.Int64    // calls that a node has refused; see isRefusal

	mu     sync.Mutex
	passed []harness.Admission
	holds  []hold
}

// hold is an interval in which a request certainly occupied a unit of the concurrency limit. If more
// than maxHolders such intervals overlap, the server has exceeded the limit.
type hold struct{ from, until time.Time }

// callWithIDs starts sending requests with IDs for a client in the background. It waits until a
// request has finished under each of its three policies: "retried", "settled" and "holders".
func (s *testCluster) callWithIDs(t *testing.T, client string) *idLoad {
	t.Helper()
	if !s.Nodes[0].HasPolicy("holders", maxHolders) {
		s.Nodes[0].Do(t, "RL.POLICY.SET retried TIER retried PRIORITY 1 LIMIT 1000000 WINDOW 366d "+loosely)
		s.Nodes[0].Do(t, fmt.Sprintf("RL.POLICY.SET settled TIER settled LIMIT %d WINDOW 1s %s", testLimit, strictly))
		s.Nodes[0].Do(t, fmt.Sprintf("RL.POLICY.SET holders TIER holders PRIORITY 1 LIMIT %d WINDOW %s ALGO concurrency %s", maxHolders, holderLease, strictly))
		harness.WaitPolicy(t, s.Nodes, "holders")
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	l := &idLoad{stop: func() { cancel(); running.Wait() }}
	t.Cleanup(l.stop)
	for k, kind := range []struct {
		tier    string
		callers int
		request func(c *idCaller, id string) bool
	}{
		{"retried", 1, (&ledger{}).request},
		{"settled", 3, l.settle},
		{"holders", 2 * maxHolders, l.hold},
	} {
		for i := range kind.callers {
			command := "RL.CHECK " + client + " TIER " + kind.tier
			c := &idCaller{t: t, stop: ctx.Done(), nodes: s.Nodes, next: i, command: command, refused: &l.refused}
			running.Go(func() {
				defer c.disconnect()
				for ctx.Err() == nil {
					if kind.request(c, " ID "+rand.Text()) {
						l.finished[k].Add(1)
					}
				}
			})
		}
	}
	l.expectProgress(t)
	harness.WaitReplicated(t, servertest.Timeout, s.Nodes...) // the ledger relies on its first ID surviving
	return l
}

func (l *idLoad) expectProgress(t *testing.T) {
	t.Helper()
	for k := range l.finished {
		before := l.finished[k].Load()
		servertest.Eventually(t, "requests with IDs finish", func() bool { return l.finished[k].Load() > before })
	}
}

// stopAndCheck is stopAndCheckLimits, and also checks that no node has refused a call.
func (l *idLoad) stopAndCheck(t *testing.T) {
	t.Helper()
	l.stopAndCheckLimits(t)
	if refused := l.refused.Load(); refused > 0 {
		t.Errorf("%d calls with an ID got LOADING", refused)
	}
}

// stopAndCheckLimits waits until one more request has finished under each policy, and stops the load. It
// then checks that neither the rate limit nor the concurrency limit was ever exceeded.
func (l *idLoad) stopAndCheckLimits(t *testing.T) {
	t.Helper()
	l.expectProgress(t)
	l.stop()
	t.Logf("requests with IDs: %d retried, %d settled, %d held a lease", l.finished[0].Load(), l.finished[1].Load(), l.finished[2].Load())
	if over := maxExcess(l.passed); over > 0 {
		t.Errorf("%d too many reservations passed", over)
	}
	if most := maxOverlap(l.holds); most > maxHolders {
		t.Errorf("%d requests held a unit at once, but the limit is %d", most, maxHolders)
	}
}

// settle runs one request that reserves three units and ends with a final cost of one. It sends END
// twice, as a retry would, which must not free the two unused units twice. It reports whether the
// request finished.
func (l *idLoad) settle(c *idCaller, id string) bool {
	sent := time.Now()
	if !c.call(id + " COST 3").allowed {
		return false
	}
	l.mu.Lock()
	l.passed = append(l.passed, harness.Admission{Sent: sent, Answered: time.Now()})
	l.mu.Unlock()
	c.call(id + " COST 1 END")
	return c.call(id + " COST 1 END").allowed
}

// hold runs one request that leases a unit of the concurrency limit, renews the lease three times
// and releases it. It records when the request had the unit, and reports whether it finished. A
// denied renewal is retried; meanwhile the unit counts as held until the last lease expires.
func (l *idLoad) hold(c *idCaller, id string) bool {
	const certain = time.Duration(float64(holderLease) * (1 - rho))
	reply := c.call(id)
	for i := 0; i < 3 && reply.allowed; i++ {
		from, expires := time.Now(), reply.sent.Add(certain)
		for reply = c.call(id); !reply.allowed && !reply.stopped; {
			reply = c.call(id)
		}
		l.mu.Lock()
		l.holds = append(l.holds, hold{from, from.Add(min(time.Since(from), expires.Sub(from)))})
		l.mu.Unlock()
	}
	return reply.allowed && c.call(id+" END").allowed
}

// maxOverlap returns the largest number of intervals that overlap at one instant, which is how many
// requests held a unit of the concurrency limit at once.
func maxOverlap(all []hold) (most int) {
	for _, h := range all {
		n := 0
		for _, other := range all {
			if !other.from.After(h.from) && other.until.After(h.from) {
				n++
			}
		}
		most = max(most, n)
	}
	return most
}

// ledger tracks the used units of a bucket that has only one caller, to detect a retry that is
// charged twice. A request's final cost is never below what it reserved, so a data loss on the
// server can only lower the used units, and causes no false alarm.
type ledger struct {
	total int64 // the cost of all requests so far, even of those that a takeover lacks; 0 before the first
	// late is how many extra used units the checks tolerate: the cost of finished requests that had
	// an unanswered call. Such a call may still reach the server after its ID was lost or has
	// expired, and is then charged again.
	late int64
}

// request reserves three units and ends with a final cost of five. It sends both calls twice, and
// fails the test if a repeated call is charged again. It reports whether the request finished.
func (l *ledger) request(c *idCaller, id string) bool {
	const estimate, final = 3, 5
	// Repeat a reservation whose ID is old enough to have been replicated: it must not be charged
	// again. A new ID would prove little, because a crash usually loses it together with its charge.
	long := c.call(" ID long COST 1000")
	if l.total > 0 && long.used > l.total+l.late {
		c.t.Errorf("%s: repeating a reservation raised the used units from %d to %d", c.command, l.total, long.used)
	}
	begun, before, unanswered := time.Now(), max(l.total, long.used), c.unanswered
	for _, cost := range []int64{estimate, estimate, final, final} {
		words := fmt.Sprint(id, " COST ", cost)
		if cost == final {
			words += " END"
		}
		reply := c.call(words)
		if !reply.allowed {
			return false
		}
		// The server remembers an ended request's ID for limit.EndedTTL. Each time that period has
		// passed, a retry may be charged once more.
		expired := int64(time.Since(begun)) / limit.EndedTTL
		most := before + cost + l.late + expired*final
		if c.unanswered > unanswered {
			// A takeover may have lost the reservation. If the failed owner's count returns, the estimate
			// stays charged besides the final cost; see "lost reservation" in cluster/DESIGN.md.
			most += estimate
		}
		if reply.used > most {
			c.t.Errorf("%s%s: the used units rose from %d to %d", c.command, words, before, reply.used)
		}
		l.total = max(l.total, before+cost, reply.used)
	}
	if c.unanswered > unanswered {
		l.late += final
	}
	return true
}

// idCaller is one connection of an idLoad. It changes to the next node when a call fails.
type idCaller struct {
	t          *testing.T
	stop       <-chan struct{}
	command    string
	nodes      []*harness.Node
	next       int
	conn       *harness.Client
	refused    *atomic.Int64
	unanswered int // calls that got no decision from the bucket's owner
}

type idReply struct {
	allowed, stopped bool
	used             int64
	sent             time.Time // when the answered attempt was sent
}

// call appends words to c.command, and sends that command until the bucket's owner decides it or the
// load stops.
func (c *idCaller) call(words string) idReply {
	for {
		select {
		case <-c.stop:
			return idReply{stopped: true}
		case <-time.After(callEvery):
		}
		sent := time.Now()
		reply, err := c.send(c.command + words)
		var allowed, capacity, remaining int64
		if n, _ := fmt.Sscanf(reply, "[:%d :%d :%d ", &allowed, &capacity, &remaining); n == 3 && strings.HasSuffix(reply, " :0]") {
			return idReply{allowed: allowed == 1, used: capacity - remaining, sent: sent}
		}
		if isRefusal(reply) { // the ledger allows no charge for it
			c.refused.Add(1)
			c.disconnect()
			continue
		}
		// Without the bucket's owner, the valid reply is a denial by the fallback (source 2), or
		// "outcome unknown" for a call with END.
		valid := allowed == 0 && strings.HasSuffix(reply, " :2]")
		if strings.HasSuffix(words, " END") {
			valid = strings.HasPrefix(reply, "-ERR outcome unknown")
		}
		if err == nil && !valid {
			c.t.Errorf("%s%s: %s", c.command, words, reply)
		}
		c.unanswered++
		c.disconnect()
		<-time.After(4 * callEvery) // limits the number of new connections
	}
}

func (c *idCaller) send(command string) (reply string, err error) {
	if c.conn == nil {
		c.next++
		if c.conn, err = c.nodes[c.next%len(c.nodes)].Connect(); err != nil {
			return "", err
		}
	}
	if err := c.conn.SetDeadline(time.Now().Add(callPatience)); err != nil {
		return "", err
	}
	return c.conn.Try(command)
}

func (c *idCaller) disconnect() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}
