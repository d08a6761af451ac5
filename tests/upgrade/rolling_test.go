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

// testRolling upgrades three nodes and two gateways from a release to the current code, one at a time
// and under load. No charge, ID, penalty, domain, list, or confirmed policy, record or grant may be lost,
// nor the history, a kept count, a previous window, a price, an overage or the bucket of an API key.
func testRolling(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	flags := slices.Concat(bin.flags(), gatewaySecret(t))
	nodes := newNodes(t, 3, flags...)
	earlyGateway, lateGateway := gatewayOf(t, "early", nodes, flags...), gatewayOf(t, "late", nodes, flags...)
	all := slices.Concat(nodes, []*node{earlyGateway, lateGateway})
	start(t, bin.released, nodes[0])
	start(t, bin.released, all[1:]...)
	settle(t, nodes)
	setPolicies(t, nodes[0], "released")
	nodes[0].retry(t, "RL.POLICY.SET", "resets", "TIER", "resets", "LIMIT", "1", "WINDOW", "48h")
	// The "wide" buckets keep spare units, so a lost charge is visible. The "tight" ones run empty
	// early, so they test that the limit holds.
	wide := newBuckets(t, nodes[0], "wide", 1000)
	buckets := slices.Concat(wide, newBuckets(t, nodes[0], "tight", 10))
	buckets = append(buckets, newStrictBucket(t, nodes[0]))
	used := useFeatures(t, bin, nodes[0], "rolling")
	buckets = append(buckets, used.buckets...)
	mistaken := makeMistakes(t, bin, nodes, "rolling")
	checkPolicies(t, all, policies(t, nodes[0]))
	checkRecords(t, bin, all, records(t, bin, nodes[0]))

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	written := make([]int, len(all))
	for i, n := range all {
		clients.Go(func() { written[i] = load(ctx, bin, n, buckets) })
	}

	// restart restarts a node with the binary in bin. It then sets policies and charges all buckets
	// through every node, to check that each reaches the Raft leader and the buckets' owners.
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
			setPolicies(t, n, fmt.Sprint("step", step, "-", n.name))
			// The reset of a quota waits for its owner and its replica, but not for those of a release.
			n.retry(t, "RL.RESET", fmt.Sprint("step", step, "-", n.name), "POLICY", "resets")
		}
		for _, n := range all {
			chargeAll(t, n, buckets)
		}
		used.check(t, all)
		mistaken.useMore(t, nodes)
		mistaken.check(t, n)
	}

	// checkRefusals checks what an old node or gateway keeps n from accepting.
	checkRefusals := func(n *node, old string) {
		if bin.level < 6 {
			checkCallersRefused(t, n, old)
		}
	}

	// One gateway is new while all nodes are old, and the other is still old when all are new.
	restart(earlyGateway, bin.current)

	// Upgrade the followers first, so that an old Raft leader has new followers. Then restart the
	// leader with the old binary until another node leads, so that a new leader has an old follower.
	last := leader(t, nodes)
	for _, n := range nodes {
		if n != last {
			restart(n, bin.current)
			applyFile(t, bin.released, n)
			checkTop(t, n, last, bin.level < 5)
			checkRefusals(n, "node n.")
			checkRangeAccepted(t, n, all)
		}
	}
	for leader(t, nodes) == last {
		restart(last, bin.released)
	}
	applyFile(t, bin.current, last)
	checkRefusals(leader(t, nodes), "node "+last.name)
	if bin.level >= 6 {
		checkMixedStatus(t, bin.current, last)
		checkMixedStatus(t, bin.released, leader(t, nodes))
	}
	restart(last, bin.current)
	for _, n := range nodes {
		checkRefusals(n, "gateway late")
	}
	restart(lateGateway, bin.current)

	cancel()
	clients.Wait()
	checkBuckets(t, all, buckets)
	used.checkAndEnd(t, all)
	mistaken.checkAndUndo(t, bin, nodes)
	last.retry(t, "RL.POLICY.SET", "upgraded", "LIMIT", "1", "WINDOW", "1s")
	checkPolicies(t, all, policies(t, last))
	checkRecords(t, bin, all, records(t, bin, last))
	for i, n := range nodes {
		if bin.level >= 6 {
			checkCustomer(t, n, written[i])
		}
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

	if bin.level == 5 { // testLevel does the same with an older gateway
		old := gatewayOf(t, "old", nodes, flags...)
		start(t, bin.released, old)
		checkMissedPolicy(t, bin, nodes, old, gatewayOf(t, "starting", nodes, flags...), callerPolicies(), earlyGateway)
		awaitStatus(t, last, "feature_level_used", "7")
		chargeAll(t, old, buckets)
		checkBuckets(t, []*node{old}, buckets)
	}
	if bin.level < 7 { // later releases have gaps themselves; see testAwaitedCounts
		checkFirstTakeover(t, bin, nodes, gatewayOf(t, "oldest", nodes, flags...), wide)
	}
}

// checkFirstTakeover checks that a crash opens gaps, whose feature level an old gateway need not have.
func checkFirstTakeover(t *testing.T, bin binaries, nodes []*node, gateway *node, buckets []*bucket) {
	t.Helper()
	start(t, bin.released, gateway)
	settle(t, nodes)
	nodes[2].retry(t, "RL.SAVE")
	stop(t, syscall.SIGKILL, nodes[2])
	awaitStatus(t, nodes[0], "slots_awaiting_counts", "546[12]")
	awaitStatus(t, nodes[0], "feature_level_used", "7")
	checkPolicies(t, []*node{gateway}, changePolicy(t, nodes[0]))
	restart(t, bin.released, gateway) // it gets a state with gaps
	checkCannotStart(t, bin.released, nodes[2], "upgrade")
	start(t, bin.current, nodes[2])
	awaitStatus(t, nodes[0], "slots_awaiting_counts", "0")
	settle(t, nodes)
	checkBuckets(t, []*node{gateway}, buckets)
}

// checkTop checks that RL.TOP works on n, and reports the released node as missing if it is too old.
func checkTop(t *testing.T, n, released *node, tooOld bool) {
	t.Helper()
	eventually(t, func() error {
		reply, err := n.retry(t, "RL.TOP", "ASKED", "POLICY", "*", "WITHNODES").ToArray()
		must(t, err)
		missing, err := reply[2].AsStrSlice()
		must(t, err)
		if slices.Contains(missing, released.name) != tooOld || slices.Contains(missing, n.name) {
			return fmt.Errorf("%s reports %q as missing; want %s among them: %t", n.name, missing, released.name, tooOld)
		}
		return nil
	})
}

// load sends requests through n until ctx ends. With every 25th, it raises the limit of a
// policy, and a grant if the release has them. It returns the last number that n confirmed.
func load(ctx context.Context, bin binaries, n *node, buckets []*bucket) (written int) {
	tick := time.Tick(100 * time.Millisecond) // each request wakes several processes, so more would take most of the CPU
	for i := 0; ctx.Err() == nil; i++ {
		<-tick
		n.inService.RLock()
		_ = buckets[i%len(buckets)].charge(n) // charge counts a failed request in bucket.unknown
		if i%25 == 0 && writePolicy(n, written+1) && (bin.level < 6 || writeCustomer(n, written+1)) {
			written++
		}
		n.inService.RUnlock()
	}
	return written
}

func writePolicy(n *node, limit int) (confirmed bool) {
	return n.do("RL.POLICY.SET", "load-"+n.name, "LIMIT", strconv.Itoa(limit), "WINDOW", "1s", "TIER", "load").Error() == nil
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
