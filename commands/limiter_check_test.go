package commands_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// mustSet sends commands that must not fail.
func (w *testNode) mustSet(tb testing.TB, lines ...string) {
	tb.Helper()
	for _, line := range lines {
		if out, _ := w.send([]byte(line + "\r\n")); strings.HasPrefix(string(out), "-") {
			tb.Fatalf("%s: %s", line, out)
		}
	}
}

// checkFrame is the encoded RL.CHECK for the allocation test and the benchmark.
const checkFrame = "*6\r\n$8\r\nRL.CHECK\r\n$7\r\nuser:42\r\n$4\r\nTIER\r\n$4\r\ngold\r\n$8\r\nENDPOINT\r\n$7\r\nGET /p/\r\n"

// scopes returns commands that set three policies matching checkFrame.
func scopes() []string {
	return []string{
		"RL.POLICY.SET gold LIMIT 100 WINDOW 1s TIER gold",
		"RL.POLICY.SET global LIMIT 100 WINDOW 1s PER - SCOPE global",
		"RL.POLICY.SET trial LIMIT 10 WINDOW 1s MODE shadow",
	}
}

func TestCheckDoesNotAllocate(t *testing.T) {
	for n := range scopes() {
		t.Run(fmt.Sprintf("policies=%d", n+1), func(t *testing.T) {
			w := newTestNode(t)
			w.mustSet(t, scopes()[:n+1]...)
			// One request per millisecond exceeds the limit, so the measurement covers both allowed and
			// denied requests.
			if n := w.allocations(t, []byte(checkFrame), 1_000_000); n != 0 {
				t.Errorf("%v allocations per RL.CHECK, want 0", n)
			}
		})
	}
}

func TestCheckWithAddressDoesNotAllocate(t *testing.T) {
	for _, client := range []string{"user:42", "api:key:42", "ada.b@mail.example.com", "12345", "192.0.2.7"} {
		w := newTestNode(t)
		w.mustSet(t, "RL.POLICY.SET all LIMIT 100 WINDOW 1s PER client,address")
		frame := fmt.Sprintf("*4\r\n$8\r\nRL.CHECK\r\n$%d\r\n%s\r\n$7\r\nADDRESS\r\n$9\r\n192.0.2.7\r\n", len(client), client)
		if n := w.allocations(t, []byte(frame), 1_000_000); n != 0 {
			t.Errorf("%s: %v allocations per RL.CHECK, want 0", client, n)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	for n := range scopes() {
		b.Run(fmt.Sprintf("policies=%d", n+1), func(b *testing.B) {
			w := newTestNode(b)
			w.mustSet(b, scopes()[:n+1]...)
			s := w.session
			b.ReportAllocs()
			for b.Loop() {
				s.Received(copy(s.Buffer(), checkFrame))
				s.Process(w.now)
				s.Sent(len(s.Output()))
				w.now += 1000
			}
		})
	}
}

func TestPolicyScripts(t *testing.T) { runScripts(t, "testdata/policies") }

// Under concurrent requests, RL.CHECK charges both of two scopes or neither.
func TestCheckIsAllOrNothing(t *testing.T) {
	w := newTestNode(t)
	w.mustSet(t, "RL.POLICY.SET client LIMIT 60 WINDOW 366d", "RL.POLICY.SET all LIMIT 100 WINDOW 366d PER - SCOPE global")
	var all sync.WaitGroup
	var mu sync.Mutex
	passed := map[string]int{}
	for id := range int64(8) {
		s := w.connect(10 + id)
		all.Go(func() {
			client := fmt.Sprintf("c%d", id%2)
			for range 50 {
				out, _ := memcluster.Exchange(s, []byte("RL.CHECK "+client+"\r\n"), w.now)
				mu.Lock()
				if strings.HasPrefix(string(out), "*10\r\n:1\r\n") {
					passed[client]++
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	if sum := passed["c0"] + passed["c1"]; sum != 100 || passed["c0"] > 60 || passed["c1"] > 60 {
		t.Errorf("%v passed of 100", passed)
	}
	for client, n := range passed {
		out, _ := w.send([]byte("RL.INSPECT " + client + " POLICY client\r\n"))
		if want := fmt.Sprintf(`"remaining" %d `, 60-n); !strings.Contains(memcluster.Show(t, out), want) {
			t.Errorf("%d of %s passed, and its bucket is %s", n, client, memcluster.Show(t, out))
		}
	}
	total := w.engine.PolicyTotals()
	if want := (decide.PolicyCount{Decisions: 800, Denied: total.Denied}); !cmp.Equal(want, total) || total.Denied < 300 {
		t.Errorf("counted %+v", total)
	}
}

// At most 10,000 policies have their own counters, but the totals include all policies. Deleting
// policies frees their counters for other policies.
func TestPolicyCountsAreBounded(t *testing.T) {
	w := newTestNode(t)
	const clients = 15_000
	set := func(i int) string { return fmt.Sprintf("RL.POLICY.SET p%d LIMIT 1 WINDOW 1d CLIENT c%d", i, i) }
	for i := range clients {
		w.mustSet(t, set(i), fmt.Sprintf("RL.CHECK c%d", i))
	}
	if n := len(w.engine.PolicyCounts()); n > 10_000 || n < 9_000 {
		t.Errorf("%d policies have counters", n)
	}
	if total := w.engine.PolicyTotals(); total.Decisions != clients || total.Denied != 0 {
		t.Errorf("%+v", total)
	}
	for i := range clients - 1 {
		w.mustSet(t, fmt.Sprintf("RL.POLICY.DEL p%d", i))
	}
	w.engine.PolicyCounts()
	w.mustSet(t, fmt.Sprintf("RL.CHECK c%d", clients-1))
	counts := w.engine.PolicyCounts()
	if len(counts) != 1 || counts[0].Name != fmt.Sprintf("p%d", clients-1) || counts[0].Denied != 1 {
		t.Errorf("%+v", counts)
	}
}

// PolicyCounts drops the counters of a policy that is briefly missing. Later requests must appear
// in PolicyCounts again, even from a session that has cached the dropped counters.
func TestCountsAfterTheyWereDropped(t *testing.T) {
	w := newTestNode(t)
	w.mustSet(t, "RL.POLICY.SET all LIMIT 9 WINDOW 1s", "RL.CHECK a")
	view := w.policies.View()
	w.policies.SetView(nil)
	if counts := w.engine.PolicyCounts(); len(counts) != 0 {
		t.Fatalf("%+v without policies", counts)
	}
	w.policies.SetView(view)
	w.mustSet(t, "RL.CHECK a")
	if counts := w.engine.PolicyCounts(); len(counts) != 1 || counts[0].Decisions != 1 {
		t.Errorf("%+v after one request", counts)
	}
}
