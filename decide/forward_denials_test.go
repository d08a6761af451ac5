package decide_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// expectForwarded sends line to node 0. It checks the reply, and whether a request was forwarded.
func expectForwarded(t *testing.T, pair *memcluster.Cluster, forwarded bool, line, want string) {
	t.Helper()
	before := pair.Forwarded.Load()
	pair.Expect(0, line, want)
	if (pair.Forwarded.Load() > before) != forwarded {
		t.Errorf("%s: forwarded = %v, want %v", line, !forwarded, forwarded)
	}
}

// A node repeats an owner's denial from its cache while the owner would certainly still deny, but
// for at most one second.
func TestDenialCache(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	allow := "RL.ALLOW " + memcluster.KeyOn(1, "k") + " 10 1s"
	expectForwarded(t, pair, true, allow+" COST 10", "[1 10 0 ")
	expectForwarded(t, pair, true, allow+" COST 2", "[0 10 0 200 1000]")
	expectForwarded(t, pair, false, allow+" COST 2", "[0 10 0 200 1000]")
	pair.Advance(50 * millisecond)
	// The cached denial also answers a higher cost. Each extra unit adds 100 ms to the wait.
	expectForwarded(t, pair, false, allow+" COST 3", "[0 10 0 250 950]")
	expectForwarded(t, pair, false, allow+" COST 11", "[0 10 0 -1 950]")
	// A request that costs less than the cached denial might be allowed, so it is forwarded.
	expectForwarded(t, pair, true, allow, "[0 10 0 50 950]")
	expectForwarded(t, pair, false, allow+" COST 2 PEEK", "[0 10 0 150 950]")
	// The cached denial does not apply to another algorithm, so this request is forwarded.
	expectForwarded(t, pair, true, allow+" COST 2 ALGO leaky-bucket", "[0 10 0 ")
	// ATMOST would accept a single unit. None is available, so the cache denies the request.
	expectForwarded(t, pair, false, allow+" COST 2 ATMOST", "[0 10 0 50 950]")
	pair.Advance(49 * millisecond)
	expectForwarded(t, pair, false, allow, "[0 10 0 1 901]")
	pair.Advance(millisecond)
	expectForwarded(t, pair, true, allow, "[1 10 0 0 1000]")

	// Each allowed cheap request lengthens the wait of a denied expensive request.
	costly := "RL.ALLOW " + memcluster.KeyOn(1, "costly") + " 10 1s"
	expectForwarded(t, pair, true, costly+" COST 8", "[1 10 2 ")
	expectForwarded(t, pair, true, costly+" COST 5", "[0 10 2 300 800]")
	pair.Advance(100 * millisecond)
	// The cached denial's reply includes the unit that the bucket has earned in those 100 ms.
	expectForwarded(t, pair, false, costly+" COST 5", "[0 10 3 200 700]")
	expectForwarded(t, pair, true, costly, "[1 10 2 0 800]")
	expectForwarded(t, pair, true, costly+" COST 5", "[0 10 2 300 800]")
	// Within one pipeline too, an allowed cheap request lengthens the wait of an expensive one.
	if got := pair.Nodes[0].Send(costly, costly+" COST 5"); got != "[1 10 1 0 900]\n[0 10 1 400 900]\n" {
		t.Errorf("a pipeline: %s", got)
	}

	full := "RL.ALLOW " + memcluster.KeyOn(1, "full") + " 10 1s COST 11"
	expectForwarded(t, pair, true, full, "[0 10 10 -1 0]")
	expectForwarded(t, pair, false, full, "[0 10 10 -1 0]")
	// A cached denial expires after one second, so that an RL.RESET on the owner takes effect.
	hour := "RL.ALLOW " + memcluster.KeyOn(1, "hour") + " 1 1h"
	expectForwarded(t, pair, true, hour, "[1 1 0 ")
	expectForwarded(t, pair, true, hour, "[0 1 0 3600000 ")
	pair.Expect(1, "RL.RESET "+memcluster.KeyOn(1, "hour"), "1")
	pair.Advance(999 * millisecond)
	expectForwarded(t, pair, false, hour, "[0 1 0 3599001 ")
	pair.Advance(millisecond)
	expectForwarded(t, pair, true, hour, "[1 1 0 ")
}

// expectChanged refills a bucket by sending change to node 0, and expects that request is allowed
// at once. It then refills the bucket through node 1 for the next test case.
func expectChanged(t *testing.T, pair *memcluster.Cluster, change, request string) {
	t.Helper()
	pair.Expect(0, change, "")
	pair.Expect(0, request, "[1 1 0 ")
	pair.Expect(1, change, "")
	pair.Advance(second)
}

// A node that forwards a reset or a refund drops its cached denial of that key.
func TestChangeDropsCachedDenial(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	key := memcluster.KeyOn(1, "k")
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 1 WINDOW 1h")
	allow, check := "RL.ALLOW "+key+" 1 1h", "RL.CHECK "+key
	for _, change := range []string{"RL.RESET " + key, "RL.REFUND " + key + " 1", "DEL " + key, "DEL " + key + " other", "RL.RESET " + key + " POLICY mine"} {
		ask := allow
		if strings.Contains(change, "POLICY") {
			ask = check
		}
		for _, want := range []string{"[1 1 0 ", "[0 1 0 ", "[0 1 0 "} {
			pair.Expect(0, ask, want)
		}
		expectChanged(t, pair, change, ask)
	}
}

// A forwarded reset or refund also drops a denial that another client caused while the change was
// in flight.
func TestChangeDropsConcurrentDenial(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	key := memcluster.KeyOn(1, "k")
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 1 WINDOW 1h")
	for change, ask := range map[string]string{
		"RL.RESET " + key: "RL.ALLOW " + key + " 1 1h", "RL.REFUND " + key + " 1": "RL.ALLOW " + key + " 1 1h",
		"DEL " + key + " " + memcluster.KeyOn(0, "other"): "RL.ALLOW " + key + " 1 1h", "RL.RESET " + key + " POLICY mine": "RL.CHECK " + key,
	} {
		pair.Expect(0, ask, "[1 1 0 ")
		pair.BeforeExecute = func(request []byte) []byte {
			pair.BeforeExecute = nil
			startRequest(pair, 0, ask)
			return request
		}
		expectChanged(t, pair, change, ask)
	}
}

// After one second, a node tells a key's owner how many requests it denied from its cache, so that
// the owner's RL.TOP counts them.
func TestCachedDenialsAreReported(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	key := memcluster.KeyOn(1, "k")
	for range 500 {
		pair.Expect(0, "RL.ALLOW "+key+" 1 1h", "[")
	}
	if pair.Forwarded.Load() != 2 {
		t.Errorf("%d requests were forwarded, want 2", pair.Forwarded.Load())
	}
	pair.Advance(999 * millisecond)
	pair.Expect(1, "RL.TOP", `[["`+key+`" 1]]`)
	pair.Advance(millisecond)
	pair.Expect(1, "RL.TOP", `[["`+key+`" 499]]`)
	pair.Expect(1, "RL.TOP ASKED", `[["`+key+`" 500]]`)
}

// RL.CHECK uses the denial cache too, and a policy change invalidates the cached denial at once.
func TestDenialCacheWithPolicies(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	w := pair.Nodes[0]
	w.MustSend("RL.POLICY.SET mine LIMIT 2 WINDOW 1h", "RL.POLICY.SET tried LIMIT 1 WINDOW 1h MODE shadow", "RL.POLICY.SET all LIMIT 1000 WINDOW 1h SCOPE all PER -")
	check := "RL.CHECK " + memcluster.KeyOn(1, "client")
	source := func(want string) {
		t.Helper()
		out := w.Send(check)
		if got := strings.TrimSpace(out); !strings.HasPrefix(got, "[0 2 0 ") || !strings.HasSuffix(got, " "+want+"]") {
			t.Errorf("%s: %s, want a denial with source %s", check, got, want)
		}
	}
	expectForwarded(t, pair, true, check, "[1 2 1 ")
	expectForwarded(t, pair, true, check, "[1 2 0 ")
	source("0")
	asked := pair.Forwarded.Load()
	for range 10 {
		source("1")
	}
	if pair.Forwarded.Load() != asked {
		t.Errorf("%d more requests were forwarded, want 0", pair.Forwarded.Load()-asked)
	}
	for _, c := range w.PolicyCounts() {
		if c.Name == "mine" && (c.Decisions != 13 || c.Denied != 11) {
			t.Errorf("%+v, want 13 decisions and 11 denials", c)
		}
	}
	w.MustSend("RL.POLICY.SET mine LIMIT 4 WINDOW 1h")
	expectForwarded(t, pair, true, check, "[1 4 1 ")
	expectForwarded(t, pair, true, check+" COST 2", "[0 4 1 900000 ")
	expectForwarded(t, pair, true, check, "[1 4 0 ")
	expectForwarded(t, pair, true, check+" COST 2", "[0 4 0 1800000 ")
}

// A cached denial equals the owner's reply to the millisecond, for limits that earn units at whole
// milliseconds.
func TestCachedDenialMatchesOwner(t *testing.T) {
	pair, runs := memcluster.NewPair(t, policy.OnErrorLocal), 0
	reference := standalone(t, pair.Clock).Nodes[0]
	rapid.Check(t, func(r *rapid.T) {
		runs++
		rules := []string{"10 100ms", "10 100ms 3", "5 1s 1", "10 100ms 3 ALGO leaky-bucket", "3 20ms ALGO fixed-window"}
		allow := fmt.Sprintf("RL.ALLOW %s %s", memcluster.KeyOn(1, fmt.Sprint("k", runs)), rapid.SampledFrom(rules).Draw(r, "rule"))
		for range rapid.IntRange(1, 100).Draw(r, "requests") {
			pause := rapid.Int64Range(0, 20).Draw(r, "pause") * millisecond
			pair.Advance(pause)
			line := fmt.Sprintf("%s COST %d", allow, rapid.IntRange(1, 4).Draw(r, "cost"))
			if got, want := pair.Nodes[0].Send(line), reference.Send(line); got != want {
				r.Fatalf("%s: %s, want %s", line, got, want)
			}
		}
	})
}

// With the denial cache, a client that waits for wait_ms is still allowed. Also, no request is
// allowed that a standalone server would deny.
func TestCachedWaitIsSufficient(t *testing.T) {
	pair, runs := memcluster.NewPair(t, policy.OnErrorLocal), 0
	reference := standalone(t, pair.Clock).Nodes[0]
	rapid.Check(t, func(r *rapid.T) {
		runs++
		key := memcluster.KeyOn(1, fmt.Sprint("k", runs))
		rules := []string{" 10 100ms", " 10 100ms 3", " 7 13ms", " 5 1s 1", " 4 50ms ALGO sliding-log", " 9 70ms ALGO sliding-window", " 3 20ms ALGO fixed-window"}
		rule := rapid.SampledFrom(rules).Draw(r, "rule")
		ask := func(w *memcluster.Node, cost int) (allowed, wait int64) {
			out := w.Send(fmt.Sprintf("RL.ALLOW %s%s COST %d", key, rule, cost))
			var rest [2]int64
			if _, err := fmt.Sscanf(out, "[%d %d %d %d ", &allowed, &rest[0], &rest[1], &wait); err != nil {
				r.Fatalf("%s: %v", out, err)
			}
			return allowed, wait
		}
		// All requests have the same cost, because a cheaper request could take the units for which a
		// denied request waits.
		cost := rapid.IntRange(1, 3).Draw(r, "cost")
		for range rapid.IntRange(1, 100).Draw(r, "requests") {
			pause := rapid.Int64Range(0, 20*millisecond).Draw(r, "pause")
			pair.Advance(pause)
			allowed, wait := ask(pair.Nodes[0], cost)
			if allowed == 1 {
				if want, _ := ask(reference, cost); want != 1 {
					r.Fatalf("cost %d was allowed, but a standalone server denies it", cost)
				}
				continue
			}
			if wait > 0 && rapid.Bool().Draw(r, "waits") {
				pair.Advance(wait * millisecond)
				if allowed, again := ask(pair.Nodes[0], cost); allowed != 1 {
					r.Fatalf("cost %d is still denied after waiting %d ms; the new wait is %d ms", cost, wait, again)
				}
				ask(reference, cost)
			}
		}
	})
}

// At 100 times a key's limit, at most one request in 20 is forwarded to the owner, and the full
// limit is still allowed.
func TestHotKey(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	const seconds, requests = 3, 3 * 10_000
	allowed, key := 0, memcluster.KeyOn(1, "hot")
	for range requests {
		pair.Advance(100_000)
		out := pair.Nodes[0].Send("RL.ALLOW " + key + " 100 1s")
		if strings.HasPrefix(out, "[1 ") {
			allowed++
		}
	}
	if allowed < 100+seconds*100-1 || allowed > 100+seconds*100 {
		t.Errorf("%d requests were allowed, want 399 or 400", allowed)
	}
	if pair.Forwarded.Load()*20 > requests {
		t.Errorf("%d requests, too many forwarded: %d", requests, pair.Forwarded.Load())
	}
	t.Logf("%d requests, %d forwarded", requests, pair.Forwarded.Load())
}

// A denial from the cache does not allocate, and does not make the session wait.
func TestCachedDenialsDoNotAllocate(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal, func(_ int, cfg *memcluster.Config) {
		cfg.After = func(int64, func()) {}
	})
	w := pair.Nodes[0]
	w.MustSend("RL.POLICY.SET mine LIMIT 1 WINDOW 1h")
	for _, line := range []string{"RL.ALLOW " + memcluster.KeyOn(1, "k") + " 1 1h", "RL.CHECK " + memcluster.KeyOn(1, "k")} {
		command := []byte(line + "\r\n")
		for range 3 {
			w.Send(line)
		}
		asked, s := pair.Forwarded.Load(), w.Session
		allocated := testing.AllocsPerRun(100, func() {
			s.Received(copy(s.Buffer(), command))
			if s.Process(pair.Now()) != resp.StatusRead {
				t.Error("the session waits for a cached denial")
			}
			s.Sent(len(s.Output()))
		})
		if allocated != 0 || pair.Forwarded.Load() != asked {
			t.Errorf("%s: %v allocations and %d forwarded requests, want none", line, allocated, pair.Forwarded.Load()-asked)
		}
	}
}

// If a cached denial covers one policy of an RL.CHECK, the node still evaluates its local buckets of
// the other policies without charging them, and replies with the longest wait.
func TestCachedDenialReportsLongestWait(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	client := memcluster.KeyOn(1, "client")
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 1 WINDOW 1m SCOPE mine", "RL.POLICY.SET all LIMIT 1 WINDOW 1h SCOPE all PER team")
	check := fmt.Sprintf("RL.CHECK %s ATTR team %s", client, memcluster.KeyOn(0, "team"))
	expectForwarded(t, pair, true, check, "[1 1 0 ")
	expectForwarded(t, pair, true, check, `[0 1 0 3600000 3600000 "all"`)
	expectForwarded(t, pair, false, check, `[0 1 0 3600000 3600000 "all"`)
}
