package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/request/stock"
	"github.com/rlserver/rlserver/tests/harness"
)

// crowd uses one bucket with PREFETCH or FAIR through all nodes. It comes in waves, and reads the bucket between them,
// when no node has a stock. The bucket earns only one unit per minute, so its count shows every unit.
type crowd struct {
	mu       sync.Mutex
	passed   int64
	doubtful int // replies that were missing or fallbacks
	readings []crowdReading
}

type crowdReading struct {
	period

	unexplained int64 // units that are charged, less the requests that have passed
	doubtful    int
}

const (
	crowdBucket = "crowd"
	crowdBurst  = 1_000_000
	waveLength  = 8 // pipelines through each node
)

// startCrowd sets the policies and starts the waves. One client in them floods beyond its own limit.
func (r *randomRun) startCrowd() *crowd {
	nodes, word := r.processes(), "PREFETCH"
	if r.seed%3 == 0 {
		word = "FAIR client"
	}
	for _, words := range []string{
		fmt.Sprintf("%s LIMIT 1 WINDOW 1m BURST %d PER - %s SCOPE crowd", crowdBucket, crowdBurst, word),
		"flooder LIMIT 1 WINDOW 1m CLIENT flooder",
		"visitor LIMIT 1000 WINDOW 1s",
	} {
		nodes[0].Do(r.t, "RL.POLICY.SET "+words+" TIER crowd ONERROR closed")
	}
	harness.WaitPolicy(r.t, nodes, "visitor")
	c := &crowd{}
	r.traffic.every(time.Millisecond, func() {
		var wave sync.WaitGroup
		for _, n := range nodes {
			wave.Go(func() { c.visit(r, n) })
		}
		wave.Wait()
		<-time.After(2 * stock.Lifetime)
		c.read(r, nodes)
	})
	return c
}

func (c *crowd) visit(r *randomRun, n *harness.Node) {
	checks := append(slices.Repeat([]string{"RL.CHECK visitor TIER crowd"}, 3), "RL.CHECK flooder TIER crowd")
	for range waveLength {
		replies, _ := exchange(r.t, n, checks...) // the node may be down
		c.mu.Lock()
		c.doubtful += len(checks) - len(replies)
		for _, reply := range replies {
			switch {
			case !strings.HasPrefix(reply, "[:") || strings.HasSuffix(reply, " :2]"):
				c.doubtful++
			case strings.HasPrefix(reply, "[:1 "):
				c.passed++
			}
		}
		c.mu.Unlock()
		<-time.After(40 * time.Millisecond)
	}
}

// read adds a reading if one of the nodes reaches the owner.
func (c *crowd) read(r *randomRun, nodes []*harness.Node) {
	for _, n := range nodes {
		sent := time.Now()
		if reply, _ := r.send(n, "RL.INSPECT visitor POLICY "+crowdBucket); strings.Contains(reply, "remaining :") {
			charged := crowdBurst - harness.NumberAfter(reply, "remaining :")
			c.readings = append(c.readings, crowdReading{period{sent, time.Now()}, charged - c.passed, c.doubtful})
			return
		}
	}
}

// auditCrowd checks that every request that passed was charged, whatever became of the messages, unless the owner
// has failed. Where nothing has failed, all other units must have returned.
func (r *randomRun) auditCrowd(c *crowd) {
	if len(c.readings) == 0 {
		r.t.Fatal("the crowd's bucket was never read")
	}
	j, from := r.history.judge(&account{name: crowdBucket}), c.readings[0]
	for _, to := range c.readings[1:] {
		p := period{from.from, to.to}
		extra, earned := to.unexplained-from.unexplained, 1+int64(p.to.Sub(p.from)/time.Minute)
		switch {
		case j.flooded.Before(p.to): // the bucket may have been evicted
			return
		case extra < -earned && (j.servedThroughout(p) || !j.troubled(p)):
			r.t.Errorf("from %s to %s, %d of the crowd passed without a charge", clockTime(p.from), clockTime(p.to), -extra)
		case extra > 0 && to.doubtful == from.doubtful && r.isCalm(j, p):
			r.t.Errorf("from %s to %s, %d unused units of the crowd stayed charged", clockTime(p.from), clockTime(p.to), extra)
		}
		if !j.linksBad(to.period) && !j.diskBad(to.period) { // no earlier return can arrive later
			from = to
		}
	}
}

// isCalm reports whether nothing but requests can have charged the bucket of j during p, or kept units from returning.
func (r *randomRun) isCalm(j *judge, p period) bool {
	p.from = p.from.Add(-2 * surveyEvery)
	restored := slices.ContainsFunc(r.ledger.accounts, func(a *account) bool {
		return slices.ContainsFunc(a.entries, func(e *entry) bool { return e.action == restore && e.overlaps(p) })
	})
	complete := j.completeAfter(p.from).Before(p.from.Add(2 * surveyEvery))
	return complete && !restored && !j.troubled(p) && j.servedThroughout(p)
}
