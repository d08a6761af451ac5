package upgrade_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// loadPrefix begins the names of the data that a load uses.
const loadPrefix = "rolling"

// load charges buckets through every node, and changes policies, records and grants through every member.
type load struct {
	*cluster

	counters []*counter
	ids      atomic.Int64
	settled  *counter // its requests reserve and then settle, so they count twice if the owner forgets an ID
	rounds   []int    // for each node, the last number that it has confirmed in a policy, a record and a grant
	stop     func()
}

// startLoad takes the counters of d, which its script then leaves out. It adds some that run empty under the load.
func startLoad(d *data) *load {
	d.t.Helper()
	for _, algo := range []string{"token-bucket", "leaky-bucket", "sliding-log", "sliding-window", "fixed-window"} {
		for _, key := range keys("tight-" + algo) {
			request := fmt.Sprintf("RL.ALLOW %s 10 %s ALGO %s", key, window, algo)
			d.counters = append(d.counters, &counter{request: request, limit: 10})
		}
	}
	l := &load{
		cluster:  d.cluster,
		settled:  &counter{request: "RL.ALLOW settled 100000 " + window + " ALGO sliding-log", limit: 100_000},
		counters: d.counters,
		rounds:   make([]int, len(d.nodes)),
	}
	d.counters = nil

	ctx, cancel := context.WithCancel(d.t.Context())
	var callers sync.WaitGroup
	l.stop = func() {
		cancel()
		callers.Wait()
	}
	d.t.Cleanup(l.stop)
	for i, n := range l.nodes {
		callers.Go(func() { l.rounds[i] = l.call(ctx, n) })
	}
	return l
}

// call sends requests through n until ctx ends, and returns the last round of changes that n has confirmed.
func (l *load) call(ctx context.Context, n *node) (round int) {
	tick := time.Tick(100 * time.Millisecond) // each request wakes several processes, so more would take most of the CPU
	for i := 0; ctx.Err() == nil; i++ {
		<-tick
		c := l.counters[i%len(l.counters)]
		c.note(n.ask(c.request + " COST 1"))

		reservation := fmt.Sprint(l.settled.request, " COST 1 ID ", l.ids.Add(1))
		reply, err := n.ask(reservation)
		if err == nil {
			reply, err = n.ask(reservation + " END")
		}
		l.settled.note(reply, err)

		writes := i%25 == 0 && !n.gateway
		if writes && writeRound(n, round+1) {
			round++
		}
	}
	return round
}

// note counts the outcome of a request for one unit.
func (c *counter) note(reply string, err error) {
	switch {
	case err != nil:
		c.unknown.Add(1)
	case field(reply, "allowed") == "1":
		c.used.Add(1)
	}
}

// writeRound writes a number into a policy, a record and a grant, and reports whether n has confirmed all.
func writeRound(n *node, round int) bool {
	for _, format := range []string{
		"RL.POLICY.SET load-%s LIMIT %d WINDOW 1s TIER load",
		"RL.CLIENT.SET load-%s TIER %d",
		"RL.GRANT load-%s %d POLICY " + loadPrefix + "-small",
	} {
		if _, err := n.ask(fmt.Sprintf(format, n.Name, round)); err != nil {
			return false
		}
	}
	return true
}

// chargeAll charges every counter through every node, to check that each reaches the buckets' owners.
func (l *load) chargeAll() {
	l.t.Helper()
	for _, n := range l.running() {
		for _, c := range l.counters {
			l.eventually(func() error {
				reply, err := n.ask(c.request + " COST 1")
				c.note(reply, err)
				return err
			})
		}
	}
}

// stopAndCheck checks through every node that no charge was lost or repeated, that no limit was exceeded, and that
// the confirmed changes are kept.
func (l *load) stopAndCheck() {
	l.t.Helper()
	l.stop()
	l.written = true
	l.awaitApplied()
	var requests, failures int64
	for _, c := range append(l.counters, l.settled) {
		allowed, unknown := c.used.Load(), c.unknown.Load()
		requests, failures = requests+allowed, failures+unknown
		for _, n := range l.running() {
			used := c.limit - int64(l.number(n, c.request+" COST 0", "remaining"))
			if used == 0 || used < allowed || used > allowed+unknown || allowed > c.limit {
				l.t.Errorf("%s: %s: %d units are used, after %d allowed and %d failed",
					n.Name, c.request, used, allowed, unknown)
			}
		}
	}
	l.t.Logf("%d units were allowed, and %d requests failed", requests, failures)

	for i, writer := range l.members() {
		name := "load-" + writer.Name
		for _, n := range l.running() {
			for _, have := range []int{
				l.number(n, "RL.POLICY.GET "+name, "limit"),
				l.number(n, "RL.CLIENT.GET "+name, "tier"),
				l.number(n, "RL.CLIENT.GET "+name, "grants.units"),
			} {
				if have < l.rounds[i] {
					l.t.Errorf("%s has confirmed round %d, but %s has %d", writer.Name, l.rounds[i], n.Name, have)
				}
			}
		}
	}
}
