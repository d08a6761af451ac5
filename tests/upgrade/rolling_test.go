package upgrade_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"
)

// testRolling upgrades three nodes from the last release to the current code, one at a time and
// under load. No charge and no confirmed policy change may be lost.
func testRolling(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 3)
	start(t, bin.released, nodes[0])
	start(t, bin.released, nodes[1:]...)
	settle(t, nodes)
	setPolicies(t, nodes[0], "released")
	// The "wide" buckets keep spare units, so a lost charge is visible. The "tight" ones run empty
	// early, so they test that the limit holds.
	buckets := slices.Concat(newBuckets(t, nodes[0], "wide", 1000), newBuckets(t, nodes[0], "tight", 10))
	buckets = append(buckets, newStrictBucket(t, nodes[0]))
	checkPolicies(t, nodes, policies(t, nodes[0]))

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	written := make([]int, len(nodes))
	for i, n := range nodes {
		clients.Go(func() { written[i] = load(ctx, n, buckets) })
	}

	// restart restarts a node with the binary in bin. It then charges all buckets and sets policies
	// through every node, to check that each reaches the buckets' owners and the Raft leader.
	step := 0
	restart := func(n *node, bin string) {
		func() {
			n.inService.Lock()
			defer n.inService.Unlock()
			stop(t, syscall.SIGTERM, n)
			start(t, bin, n)
		}()
		settle(t, nodes)
		step++
		for _, n := range nodes {
			chargeAll(t, n, buckets)
			setPolicies(t, n, fmt.Sprint("step", step, "-", n.name))
		}
	}

	// Upgrade the followers first, so that an old Raft leader has new followers. Then restart the
	// leader with the old binary until another node leads, so that a new leader has an old follower.
	last := leader(t, nodes)
	for _, n := range nodes {
		if n != last {
			restart(n, bin.current)
			applyFile(t, bin.released, n)
			expectMissingFromTop(t, n, last)
		}
	}
	for leader(t, nodes) == last {
		restart(last, bin.released)
	}
	applyFile(t, bin.current, last)
	restart(last, bin.current)

	cancel()
	clients.Wait()
	checkBuckets(t, nodes, buckets)
	last.retry(t, "RL.POLICY.SET", "upgraded", "LIMIT", "1", "WINDOW", "1s")
	checkPolicies(t, nodes, policies(t, last))
	for i, n := range nodes {
		fields, err := n.do("RL.POLICY.GET", "load-"+n.name).AsMap()
		must(t, err)
		field := fields["limit"]
		if limit, err := field.AsInt64(); err != nil || limit < int64(written[i]) {
			t.Errorf("%s confirmed the limit %d, but has %d (%v)", n.name, written[i], limit, err)
		}
	}
	var allowed, failed int64
	for _, b := range buckets {
		allowed, failed = allowed+b.allowed.Load(), failed+b.unknown.Load()
	}
	t.Logf("%d requests allowed, %d failed", allowed, failed)
}

// expectMissingFromTop checks that RL.TOP works on n, and reports the released node as missing.
func expectMissingFromTop(t *testing.T, n, released *node) {
	t.Helper()
	reply, err := n.retry(t, "RL.TOP", "ASKED", "POLICY", "*", "WITHNODES").ToArray()
	must(t, err)
	missing, err := reply[2].AsStrSlice()
	if err != nil || !slices.Contains(missing, released.name) || slices.Contains(missing, n.name) {
		t.Errorf("%s reports %q as missing (%v), want %s among them", n.name, missing, err, released.name)
	}
}

// load sends requests through n until ctx ends, and raises the limit of a policy
// after each pass over the buckets. It returns the last limit that n confirmed.
func load(ctx context.Context, n *node, buckets []*bucket) (written int) {
	tick := time.Tick(5 * time.Millisecond)
	for i := 0; ctx.Err() == nil; i++ {
		<-tick
		n.inService.RLock()
		_ = buckets[i%len(buckets)].charge(n) // charge counts a failed request in bucket.unknown
		if i%len(buckets) == 0 && n.do("RL.POLICY.SET", "load-"+n.name, "LIMIT", strconv.Itoa(written+1), "WINDOW", "1s", "TIER", "load").Error() == nil {
			written++
		}
		n.inService.RUnlock()
	}
	return written
}

func leader(t *testing.T, nodes []*node) (found *node) {
	t.Helper()
	eventually(t, func() error {
		for _, found = range nodes {
			if found.status(t)["leader"] == found.name {
				return nil
			}
		}
		return fmt.Errorf("none of the %d nodes is the leader", len(nodes))
	})
	return found
}
