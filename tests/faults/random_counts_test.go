package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// lastMoments is what a crash may lose: the interval of --sync, and one tick of the journal.
const lastMoments = time.Second + 50*time.Millisecond

// countedLimits returns policies whose buckets neither refill nor run out during a run, by tier.
func countedLimits() map[string]string {
	return map[string]string{
		"month":   "ALGO fixed-window WINDOW 1mo ONERROR closed",
		"tokens":  "ALGO token-bucket WINDOW 366d ONERROR closed",
		"sliding": "ALGO sliding-window WINDOW 30d ONERROR closed",
		"open":    "ALGO fixed-window WINDOW 1mo ONERROR open",
	}
}

const (
	countedLimit = 50_000
	usedBefore   = 10_000 // units of each counted bucket before the first event
)

// tally is what the clients know about the requests for one counted bucket.
type tally struct {
	byOwner    []harness.Admission // allowed by the owner
	byFallback int                 // allowed by a fallback
	refused    []harness.Admission // not allowed, but perhaps charged
}

// add counts a reply, which is empty if none has arrived.
func (c *tally) add(reply string, at harness.Admission) {
	switch allowed := strings.HasPrefix(reply, "[:1 "); {
	case allowed && strings.HasSuffix(reply, " :0]"):
		c.byOwner = append(c.byOwner, at)
	case allowed:
		c.byFallback++
	case !strings.HasPrefix(reply, "-LOADING "):
		c.refused = append(c.refused, at)
	}
}

// bounds returns the least and the most units that the bucket may hold.
func (c *tally) bounds(crashes []time.Time) (least, most int) {
	metCrash := func(a harness.Admission, margin time.Duration) bool {
		return slices.ContainsFunc(crashes, func(crash time.Time) bool {
			return !a.Sent.After(crash) && !a.Answered.Add(margin).Before(crash)
		})
	}
	for _, a := range c.byOwner {
		if !metCrash(a, lastMoments) {
			least++
		}
	}
	most = len(c.byOwner) + c.byFallback
	for _, a := range c.refused {
		// In simulated time, a refusal that took no time has waited for no owner.
		if a.Answered.After(a.Sent) || metCrash(a, 0) {
			most++
		}
	}
	return least, most
}

// checkCounts compares the counted buckets with what was allowed. If a member was removed, its disk may be missed.
func (tr *traffic) checkCounts(n *harness.Node, crashes []time.Time, allDisks bool) {
	for check, c := range tr.tallies {
		var remaining int
		reply := n.Do(tr.t, check+" COST 0")
		if _, err := fmt.Sscanf(reply, "[:1 :%d :%d ", new(int), &remaining); err != nil {
			tr.t.Fatalf("%s: %s", check, reply)
		}
		least, most := c.bounds(crashes)
		if used := countedLimit - usedBefore - remaining; used > most || used < least && allDisks {
			tr.t.Errorf("%s: %d units are used, want %d to %d", check, used, least, most)
		}
	}
}
