package client

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

func TestLocalLimiter(t *testing.T) {
	const s = time.Second
	leaky := Limit{Units: 100, Window: s, Burst: 20, Algorithm: LeakyBucket}
	for _, tc := range []struct {
		name  string
		fleet int64
		limit Limit
		steps []string // "time cost [option]: granted remaining wait reset"
	}{
		{"single client", 1, PerSecond(2), []string{
			"0s 1: 1 1 0s 500ms", "0s 1: 1 0 0s 1s", "0s 1: 0 0 500ms 1s", "499ms 1: 0 0 1ms 501ms", "500ms 1: 1 0 0s 1s", "10s 0: 0 2 0s 0s",
		}},
		{"a tenth", 10, PerSecond(100), []string{
			"0s 10: 10 0 0s 1s", "0s 1: 0 0 100ms 1s", "1s 10: 10 0 0s 1s",
		}},
		{"less than one", 50, PerSecond(10), []string{
			"0s 1: 1 0 0s 1s", "3s 1: 0 0 1s 1s", "4999ms 1: 0 0 1ms 1ms", "5s 1: 1 0 0s 1s",
		}},
		{"only the share is used up", 3, PerHour(2), []string{"0s 1: 1 0 0s 1s", "0s 1: 0 0 1s 1s"}},
		{"the whole limit is used up", 3, PerHour(1), []string{
			"0s 1: 1 0 0s 1h0m0s", "10m 1: 0 0 50m0s 50m0s", "2h 1: 0 0 1s 1s",
		}},
		{"the share is the whole limit", 1, PerHour(2), []string{"0s 2: 2 0 0s 1h0m0s", "0s 1: 0 0 30m0s 1h0m0s"}},
		{"cost above the share and above the capacity", 10, PerSecond(100), []string{
			"0s 11: 0 10 100ms 100ms", "0s 101: 0 10 -1ns 0s",
		}},
		{"partial grant", 10, PerSecond(100), []string{
			"0s 4 atmost: 4 6 0s 400ms", "0s 50 atmost: 6 0 0s 1s", "0s 50 atmost: 0 0 100ms 1s",
		}},
		{"a peek", 1, PerSecond(2), []string{"0s 2 peek: 2 0 0s 1s", "0s 2: 2 0 0s 1s"}},
		{"leaky bucket", 1, leaky, []string{"0s 1: 1 19 0s 10ms", "0s 2: 2 17 10ms 30ms", "0s 1: 1 16 30ms 40ms"}},
		{"fast", 1, PerSecond(1_000_000), []string{"0s 1000000: 1000000 0 0s 1s", "1ms 1000: 1000 0 0s 1s", "1ms 1: 0 0 1ms 1s"}},
		{"slow", 1000, Limit{Units: 1, Window: 366 * 24 * time.Hour, Burst: 1e12, Algorithm: LeakyBucket}, []string{"0s 1: 1 999999999 0s 640511h56m49.214s"}},
	} {
		limiter := localLimiter{fleetSize: tc.fleet, keys: map[decisionKey]*localKey{}}
		for _, step := range tc.steps {
			var at, mode string
			var cost int64
			if n, _ := fmt.Sscanf(step, "%s %d %s", &at, &cost, &mode); n < 2 {
				t.Fatal(step)
			}
			now, err := time.ParseDuration(at)
			if err != nil {
				t.Fatal(err)
			}
			var d Decision
			limiter.decide(&d, decisionKey{subject: "a"}, tc.limit, callOptions{cost: cost, atMost: mode == "atmost:", peek: mode == "peek:"}, now)
			head := at + " " + fmt.Sprint(cost)
			if mode != "" && mode[len(mode)-1] == ':' && mode != ":" {
				head += " " + mode
			} else {
				head += ":"
			}
			if got := fmt.Sprintf("%s %d %d %s %s", head, d.Granted, d.Remaining, d.Wait, d.Reset); got != step {
				t.Errorf("%s: %s, want %s", tc.name, got, step)
			}
			if d.Allowed != (d.Granted > 0 || cost == 0) {
				t.Errorf("%s: %s: %+v", tc.name, step, d)
			}
		}
	}
}

// TestLocalLimiterBounds checks that the Local fallback never exceeds its share, and that a denied
// request is allowed exactly after the reported wait, unless a fleet cuts that short.
func TestLocalLimiterBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := Limit{
			Units:  rapid.Int64Range(1, 100).Draw(t, "units"),
			Window: time.Duration(rapid.Int64Range(1, 86_400_000).Draw(t, "window")) * time.Millisecond,
			Burst:  rapid.Int64Range(0, 1000).Draw(t, "burst"),
		}
		fleet := rapid.Int64Range(1, 100).Draw(t, "fleet")
		limiter := localLimiter{fleetSize: fleet, keys: map[decisionKey]*localKey{}}
		burst, unit := max(1, limit.capacity()/fleet), float64(limit.Window)*float64(fleet)/float64(limit.Units)
		now, passed := time.Duration(0), int64(0)
		for range rapid.IntRange(1, 30).Draw(t, "requests") {
			opts := callOptions{cost: rapid.Int64Range(1, burst).Draw(t, "cost")}
			var d Decision
			limiter.decide(&d, decisionKey{}, limit, opts, now)
			passed += d.Granted
			if most := float64(burst) + float64(now)/unit; float64(passed) > most+0.01 {
				t.Fatalf("%d allowed in %s, want at most %f: %+v", passed, now, most, limit)
			}
			if !d.Allowed {
				opts.peek = true
				// A retry must be denied just before the reported wait ends, and allowed at its end.
				retries := []time.Duration{time.Millisecond + nanoseconds(unit/1e6), 0}
				if fleet > 1 && d.Wait >= shareWait {
					retries = retries[:1]
				}
				for _, early := range retries {
					var then Decision
					if limiter.decide(&then, decisionKey{}, limit, opts, now+d.Wait-early); then.Allowed != (early == 0) {
						t.Fatalf("cost %d with wait %s, retried %s early: %+v", opts.cost, d.Wait, early, then)
					}
				}
			}
			now += time.Duration(rapid.Float64Range(0, 2*unit*float64(burst)).Draw(t, "pause"))
		}
	})
}

// TestLocalLimiterEviction checks that a flood of new keys neither exceeds maxLocalKeys nor
// evicts an exhausted bucket.
func TestLocalLimiterEviction(t *testing.T) {
	limiter := localLimiter{fleetSize: 1, keys: map[decisionKey]*localKey{}}
	decide := func(key string, limit Limit) Decision {
		var d Decision
		limiter.decide(&d, decisionKey{subject: key}, limit, callOptions{cost: 1}, 0)
		return d
	}
	decide("limited", PerHour(1))
	for i := range 3 * maxLocalKeys {
		decide(fmt.Sprint(i), PerSecond(1000))
	}
	if len(limiter.keys) > maxLocalKeys {
		t.Errorf("%d buckets, want at most %d", len(limiter.keys), maxLocalKeys)
	}
	if decide("limited", PerHour(1)).Allowed {
		t.Error("a flood of new keys evicted the exhausted bucket")
	}
}

// TestLocalLimiterCopiesKey checks that a stored key does not keep the larger string that it was
// sliced from in memory.
func TestLocalLimiterCopiesKey(t *testing.T) {
	request := strings.Repeat("a", 1000)
	limiter := localLimiter{fleetSize: 1, keys: map[decisionKey]*localKey{}}
	limiter.decide(new(Decision), decisionKey{subject: request[:10]}, PerSecond(1), callOptions{cost: 1}, 0)
	for q := range limiter.keys {
		if unsafe.StringData(q.subject) == unsafe.StringData(request) {
			t.Error("the stored key shares memory with the request")
		}
	}
}

// TestFillUsesFreshUnits checks that fill uses units that another caller has just prefetched,
// instead of refunding them.
func TestFillUsesFreshUnits(t *testing.T) {
	c, err := New(Options{Addrs: []string{"127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	now := c.now()
	filled := &prefetched{}
	filled.stock.Begin(now)
	filled.stock.Add(now, 5, now)
	d, err := c.fill(t.Context(), filled, &decisionKey{subject: "a", limit: PerSecond(100)}, now)
	if err != nil || d.Source != Prefetched || filled.stock.Units() != 4 {
		t.Errorf("%+v, %v, %d units left", d, err, filled.stock.Units())
	}
}

func TestBucketKey(t *testing.T) {
	q, _ := requestKey(Request{Client: "alice", Tier: "gold", Endpoint: "HEAD /a?b=HEAD ", Attrs: []Attr{{"region", "eu"}, {"a:b", "1:2"}}})
	var words []string
	for name, value := range q.unpackAttrs {
		words = append(words, name, value)
	}
	if diff := cmp.Diff([]string{"region", "eu", "a:b", "1:2"}, words); diff != "" {
		t.Errorf("words (-want +got):\n%s", diff)
	}
	for per, want := range map[string]string{
		"":              "1:p5:alice",
		"-":             "1:p0:",
		"tier,endpoint": "1:p4:gold6:GET /a",
		"client,region": "1:p5:alice2:eu",
		"a:b":           "1:p3:1:2",
	} {
		if got := (&cachedPolicy{name: "p", per: per}).bucketKey(&q).subject; got != want {
			t.Errorf("per %q: %q, want %q", per, got, want)
		}
	}
}

func TestDenials(t *testing.T) {
	c := &Client{denials: newLossyCache[denial](100)}
	q := decisionKey{subject: "a", limit: PerSecond(10)}
	denied := func(wait time.Duration) Decision {
		return Decision{Limit: 10, Wait: wait, Reset: 5 * time.Second, Units: 10, Window: time.Second}
	}
	const sent = time.Minute
	for _, tc := range []struct {
		name     string
		asked    callOptions
		answered Decision
		again    callOptions
		after    time.Duration
		wait     time.Duration // expected cached wait; 0 for a cache miss
	}{
		{"at once", callOptions{cost: 1}, denied(100 * time.Millisecond), callOptions{cost: 1}, 0, 100 * time.Millisecond},
		{"a little later", callOptions{cost: 1}, denied(100 * time.Millisecond), callOptions{cost: 1}, 99 * time.Millisecond, time.Millisecond},
		{"when the wait is over", callOptions{cost: 1}, denied(100 * time.Millisecond), callOptions{cost: 1}, 100 * time.Millisecond, 0},
		{"after a second", callOptions{cost: 1}, denied(time.Hour), callOptions{cost: 1}, time.Second, 0},
		{"within a second", callOptions{cost: 1}, denied(time.Hour), callOptions{cost: 1}, 999 * time.Millisecond, time.Hour - 999*time.Millisecond},
		{"higher cost", callOptions{cost: 2}, denied(time.Second), callOptions{cost: 3}, time.Millisecond, 1099 * time.Millisecond},
		{"wait capped at the reset time", callOptions{cost: 2}, denied(4950 * time.Millisecond), callOptions{cost: 10}, 0, 5 * time.Second},
		{"cost above the capacity", callOptions{cost: 2}, denied(time.Second), callOptions{cost: 11}, 0, 0},
		{"lower cost", callOptions{cost: 2}, denied(time.Second), callOptions{cost: 1}, 0, 0},
		{"AtMost after a denial", callOptions{cost: 2}, denied(time.Second), callOptions{cost: 2, atMost: true}, 0, 0},
		{"denied AtMost", callOptions{cost: 2, atMost: true}, denied(time.Second), callOptions{cost: 1}, 0, time.Second},
		{"zero cost", callOptions{cost: 1}, denied(time.Second), callOptions{cost: 0}, 0, 0},
		{"never", callOptions{cost: 99}, denied(Never), callOptions{cost: 99}, 999 * time.Millisecond, Never},
		{"fallback denial", callOptions{cost: 1}, Decision{Wait: time.Second, Source: FellBack}, callOptions{cost: 1}, 0, 0},
		{"not denied", callOptions{cost: 1}, Decision{Allowed: true, Wait: time.Second}, callOptions{cost: 1}, 0, 0},
	} {
		c.denials = newLossyCache[denial](100)
		c.updateDenials(&q, tc.asked, sent, tc.answered)
		d, cached, _ := c.cachedDenial(&q, tc.again, sent+tc.after)
		if cached != (tc.wait != 0) || d.Wait != tc.wait || cached && (d.Source != Remembered || d.Reset != 5*time.Second-tc.after && d.Reset != d.Wait) {
			t.Errorf("%s: %+v, %v", tc.name, d, cached)
		}
		other := decisionKey{subject: "a", limit: PerSecond(11)}
		if _, cached, _ := c.cachedDenial(&other, tc.again, sent); cached {
			t.Errorf("%s: another limit is denied too", tc.name)
		}
	}
	c.denials = newLossyCache[denial](-1)
	c.updateDenials(&q, callOptions{cost: 1}, sent, denied(time.Second))
	if _, cached, _ := c.cachedDenial(&q, callOptions{cost: 1}, sent); cached {
		t.Error("the disabled cache returned a denial")
	}
}

func TestLocalSettleCreatesNoUnits(t *testing.T) {
	limiter := localLimiter{fleetSize: 1, keys: map[decisionKey]*localKey{}}
	policy := cachedPolicy{limit: Limit{Units: 10, Window: 10 * time.Second}}
	reserve := func(cost int64, now time.Duration) *localCharge {
		return limiter.charge(&Decision{}, &decisionKey{}, &policy, callOptions{id: "id", cost: cost}, now)
	}
	a, b := reserve(5, 0), reserve(5, 0)
	limiter.settle(a, 0, 0)
	if reserve(10, 5*time.Second) == nil {
		t.Fatal("the first settlement did not return its units")
	}
	limiter.settle(b, 0, 5*time.Second)
	if reserve(1, 5*time.Second) != nil {
		t.Error("the second settlement returned units that were already refilled")
	}
}
