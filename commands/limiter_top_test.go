package commands_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

func (w *testNode) topBuckets() activity.Report {
	return activity.Merge(w.engine.Top().Report(w.now))
}

// A policy that denies thousands of clients hides neither its own worst client nor that of a quiet
// policy. The quiet policy's count is exact, and the busy one's is close despite the sampling.
func TestTopWithABusyPolicy(t *testing.T) {
	w := newTestNode(t)
	w.mustSet(t, "RL.POLICY.SET busy LIMIT 1 WINDOW 1h", "RL.POLICY.SET quiet LIMIT 1 WINDOW 1h TIER gold")
	for i := range 100_000 {
		w.send(fmt.Appendf(nil, "RL.CHECK c%d\r\n", i%5000))
		if i%8 == 0 {
			w.send([]byte("RL.CHECK mallory\r\n"))
		}
		if i%20_000 == 0 {
			w.send([]byte("RL.CHECK eve TIER gold\r\n"))
		}
		w.now += 20_000
	}
	if got, _ := w.send([]byte("RL.TOP POLICY quiet\r\n")); string(got) != "*1\r\n*3\r\n$5\r\nquiet\r\n$3\r\neve\r\n:4\r\n" {
		t.Errorf("the quiet policy has %q", got)
	}
	if got := w.topBuckets().MostDenied[0]; got.Client != "mallory" || got.Count < 11_000 || got.Count > 12_499 {
		t.Errorf("the first bucket is %+v, want mallory with nearly 12,499 denials", got)
	}
}

// All requests come at one instant. The larger crowd is sampled.
func TestTopCountsAreNeverTooHigh(t *testing.T) {
	for _, c := range []struct {
		crowd, heavy int
		options      string
	}{
		{1005, 15, ""},
		{1005, 15, "MODE shadow"},
		{40_000, 10_000, "BUCKET shared"},
	} {
		w := newTestNode(t)
		w.mustSet(t, "RL.POLICY.SET p LIMIT 1 WINDOW 1h "+c.options, "RL.POLICY.SET none LIMIT 0 SCOPE s MODE shadow")
		for i := range c.crowd {
			w.send(fmt.Appendf(nil, "RL.CHECK c%d\r\n", i))
			if i%(c.crowd/c.heavy) == 0 {
				w.send([]byte("RL.CHECK heavy\r\n"))
			}
		}
		all := w.topBuckets()
		for _, list := range [][]activity.Top{
			topsOf("p", all.MostAsked), topsOf("p", all.MostDenied), topsOf("none", all.MostDenied),
		} {
			first := list[0]
			if first.Client != "heavy" || first.Count > int64(c.heavy) || first.Count < int64(c.heavy*9/10) {
				t.Errorf("%+v: the first bucket is %+v", c, first)
			}
			if len(list) > 1 && list[1].Count != 1 {
				t.Errorf("%+v: the second bucket is %+v", c, list[1])
			}
		}
	}
}

// topsOf returns the buckets of one policy.
func topsOf(policy string, all []activity.Top) []activity.Top {
	return slices.DeleteFunc(slices.Clone(all), func(top activity.Top) bool { return top.Policy != policy })
}

// Policies beyond the 64th share a table, and get their own once other policies are idle.
func TestTopWithManyPolicies(t *testing.T) {
	w := newTestNode(t)
	for i := range 80 {
		w.mustSet(t, fmt.Sprintf("RL.POLICY.SET p%d LIMIT 1 WINDOW 1h TIER t%d", i, i))
		w.send(fmt.Appendf(nil, "RL.CHECK c TIER t%d\r\n", i))
	}
	if got := len(w.topBuckets().MostAsked); got != 80 {
		t.Errorf("%d buckets are listed, want 80", got)
	}
	for _, want := range []int{512, 128} { // the sizes of the shared table and of a policy's own
		for i := range 10_000 {
			w.send(fmt.Appendf(nil, "RL.CHECK c%d TIER t79\r\n", i))
			w.now += 4_000_000
		}
		if got := len(topsOf("p79", w.topBuckets().MostAsked)); got > want || got < want/2 {
			t.Errorf("%d buckets are listed, want nearly %d", got, want)
		}
		w.now = start + 180e9
	}
}

func TestTopCutsLongBuckets(t *testing.T) {
	w, long := newTestNode(t), strings.Repeat("x", 500)
	w.mustSet(t, "RL.POLICY.SET first LIMIT 9 WINDOW 1h PER client,d,e", "RL.POLICY.SET last LIMIT 9 WINDOW 1h PER a,b,client SCOPE s")
	w.send(fmt.Appendf(nil, "RL.CHECK %[1]s ATTR a %[1]s ATTR b %[1]s ATTR d %[1]s ATTR e %[1]s\r\n", long))
	got := w.topBuckets().MostAsked
	if len(got) != 2 || got[0].Client != long || got[1].Client != "" {
		t.Fatalf("want the complete client, and no part of the client that is cut: %+v", got)
	}
	for _, top := range got {
		if len(top.Bucket) > 1024+len("...") || !strings.HasSuffix(top.Bucket, "...") {
			t.Errorf("the bucket of %s has %d bytes: %q", top.Policy, len(top.Bucket), top.Bucket)
		}
	}
}

// While RL.TOP waits for other nodes, its transaction holds no slot.
func TestTopWaitsWithoutLocks(t *testing.T) {
	w := newTestNode(t)
	cfg := w.config()
	var finish func(activity.Report)
	cfg.Commands.Ops.Activity = func(done func(activity.Report)) { finish = done }
	w.serve(t, cfg)
	before, status := w.send([]byte("MULTI\r\nRL.ALLOW k 9 1h\r\nRL.TOP POLICY * WITHNODES\r\nEXISTS k\r\nEXEC\r\n"))
	if status != resp.StatusWait {
		t.Fatalf("the session does not wait: %q", before)
	}
	if got, _ := memcluster.Exchange(w.connect(2), []byte("EXISTS k\r\n"), w.now); string(got) != ":1\r\n" {
		t.Errorf("another session got %q", got)
	}
	finish(activity.Report{Nodes: []string{"n1"}, Missing: []string{"n2"}})
	w.session.Process(w.now)
	if got, want := string(w.session.Output()), "*3\r\n*0\r\n*1\r\n$2\r\nn1\r\n*1\r\n$2\r\nn2\r\n:1\r\n"; !strings.HasSuffix(got, want) {
		t.Errorf("the reply is %q, want it to end in %q", got, want)
	}
}

// BenchmarkCheckClients decides for 1,000 clients in turn, a million times per simulated second.
func BenchmarkCheckClients(b *testing.B) {
	for name, limit := range map[string]string{"allowed": "1000000 WINDOW 1s", "denied": "1 WINDOW 1h"} {
		b.Run(name, func(b *testing.B) {
			w := newTestNode(b)
			w.mustSet(b, "RL.POLICY.SET p LIMIT "+limit)
			frames := make([]string, 1000)
			for i := range frames {
				frames[i] = fmt.Sprintf("*2\r\n$8\r\nRL.CHECK\r\n$8\r\nuser:%03d\r\n", i)
			}
			b.ReportAllocs()
			for i, s := 0, w.session; b.Loop(); i++ {
				s.Received(copy(s.Buffer(), frames[i%len(frames)]))
				s.Process(w.now)
				s.Sent(len(s.Output()))
				w.now += 1000
			}
		})
	}
}
