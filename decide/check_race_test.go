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

// manualLink connects two nodes, and lets the test choose when and whether each request arrives.
type manualLink struct {
	pair    *memcluster.Cluster
	waiting []func(delivery) // requests in flight; calling a function delivers or loses its request
}

// delivery is the simulated network outcome of a forwarded request.
type delivery int

const (
	delivered     delivery = iota
	requestLost            // the owner never receives the request, and the sender times out
	replyLost              // the owner executes the request, but the sender times out
	deliveredLate          // the owner executes the request after the sender has timed out
)

// newManualPair returns two nodes whose requests wait in the link.
func newManualPair(t *testing.T) (*memcluster.Cluster, *manualLink) {
	t.Helper()
	w := &manualLink{pair: memcluster.NewPair(t, policy.OnErrorClosed)}
	w.pair.Link = w.hold
	return w.pair, w
}

func (w *manualLink) hold(m *memcluster.Message) {
	execute := func(delivery) { _, _ = m.Execute(w.pair.Now()) }
	w.waiting = append(w.waiting, func(f delivery) {
		switch f {
		case delivered:
			m.Deliver()
		case requestLost:
			m.Answer(nil, memcluster.ErrTimedOut)
		case replyLost:
			execute(f)
			m.Answer(nil, memcluster.ErrTimedOut)
		case deliveredLate:
			m.Answer(nil, memcluster.ErrTimedOut)
			w.waiting = append(w.waiting, execute)
		}
	})
}

// Concurrent checks with buckets on both nodes run in a random message order. In the end, each
// bucket is charged exactly for the allowed requests. With lost messages it may be charged more, but
// never less. The excess is at most lost_give_backs, the count of failed attempts to undo a charge.
func TestChecksRace(outer *testing.T) {
	pair, w := newManualPair(outer)
	rapid.Check(outer, func(t *rapid.T) {
		pair.Restart() // start from a clean state, so that a seed reproduces the run
		w.waiting = nil
		// The larger limits have room for some early charges.
		mine, all := rapid.SampledFrom([]int64{5, 9, 40}).Draw(t, "own limit"), rapid.SampledFrom([]int64{7, 10, 40}).Draw(t, "team's limit")
		pair.Nodes[0].MustSend(
			fmt.Sprintf("RL.POLICY.SET mine LIMIT %d WINDOW 1d SCOPE mine", mine),
			fmt.Sprintf("RL.POLICY.SET all LIMIT %d WINDOW 1d SCOPE all PER team", all))
		losses := rapid.Bool().Draw(t, "messages are lost")
		client, team := memcluster.KeyOn(0, "client"), memcluster.KeyOn(1, "team")
		check := fmt.Sprintf("RL.CHECK %s ATTR team %s", client, team)
		var sessions, woken []*asyncClient
		var lastIdle int64 // the last time at which no message was in flight
		for left := rapid.IntRange(1, 12).Draw(t, "requests"); left > 0 || len(w.waiting)+len(woken) > 0; woken = wokenClients(sessions) {
			n := rapid.IntRange(0, len(w.waiting)+len(woken)).Draw(t, "next")
			if n < len(woken) {
				woken[n].resume()
				continue
			}
			if n -= len(woken); n == len(w.waiting) {
				// A pause of one second lets cached denials expire.
				pause := rapid.SampledFrom([]int64{0, millisecond, second}).Draw(t, "pause")
				if len(w.waiting) == 0 {
					lastIdle = pair.Now() + pause
				}
				// A store can undo a charge for two seconds, so a later give-back counts as a lost message.
				if losses || pair.Now()+pause <= lastIdle+2*second {
					pair.Advance(pause)
				}
				if left > 0 {
					left--
					sessions = append(sessions, startRequest(pair, left%2, check))
				}
				continue
			}
			next := w.waiting[n]
			w.waiting = append(w.waiting[:n:n], w.waiting[n+1:]...)
			f := delivered
			if losses {
				f = rapid.SampledFrom([]delivery{delivered, delivered, delivered, requestLost, replyLost, deliveredLate}).Draw(t, "fate")
			}
			next(f)
		}
		passed := int64(0)
		for _, s := range sessions {
			if reply := s.reply(t); strings.HasPrefix(reply, "[1 ") {
				passed++
			} else if !strings.HasPrefix(reply, "[0 ") {
				t.Fatalf("a request is answered %s", reply)
			}
		}
		lost := lostGiveBacks(pair)
		for _, counted := range []int64{used(pair, 0, "mine", client, team, mine), used(pair, 1, "all", client, team, all)} {
			if counted < passed || counted > passed+lost || !losses && lost > 0 {
				t.Fatalf("%d requests allowed, %d units charged, %d give-backs lost", passed, counted, lost)
			}
		}
	})
}

// If another request takes the last unit between a check's peek and its charge, the check gets a
// wait of only 100 ms, because that unit may be given back. This denial is not cached, so the next
// check gets the real wait from the owner.
func TestLateDenialHasShortWait(t *testing.T) {
	pair, w := newManualPair(t)
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 5 WINDOW 1h SCOPE mine", "RL.POLICY.SET all LIMIT 1 WINDOW 1h SCOPE all PER team")
	// step delivers the newest request in flight, and resumes r if that woke it.
	step := func(r *asyncClient) {
		next := w.waiting[len(w.waiting)-1]
		w.waiting = w.waiting[:len(w.waiting)-1]
		next(delivered)
		if r.woken {
			r.resume()
		}
	}
	finish := func(r *asyncClient) string {
		for !r.done {
			step(r)
		}
		text, _, err := memcluster.ShowOne(r.s.Output())
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	for i := range 8 { // vary the slots, so that either bucket is charged first in some runs
		name := fmt.Sprint("client", i)
		check := fmt.Sprintf("RL.CHECK %s ATTR team %s", memcluster.KeyOn(0, name), memcluster.KeyOn(1, name))
		second := startRequest(pair, 0, check)
		// The check finds units available in both buckets, but has not finished charging them.
		step(second)
		if got := finish(startRequest(pair, 1, check)); !strings.HasPrefix(got, "[1 1 0 ") {
			t.Errorf("first request: %s", got)
		}
		if got := finish(second); !strings.HasPrefix(got, "[0 1 0 100 ") {
			t.Errorf("second request: %s", got)
		}
		third := startRequest(pair, 0, check)
		if third.done {
			t.Error("the third request was denied from the cache")
		}
		if got := finish(third); !strings.HasPrefix(got, "[0 1 0 3600000 ") {
			t.Errorf("third request: %s", got)
		}
	}
}

// asyncClient is a session with one request, which the test runs step by step.
type asyncClient struct {
	s           *resp.Session
	clock       memcluster.Clock
	woken, done bool
}

func startRequest(pair *memcluster.Cluster, node int, line string) *asyncClient {
	r := &asyncClient{s: pair.Nodes[node].Connect(2), clock: pair.Clock}
	r.s.Received(copy(r.s.Buffer(), line+"\r\n"))
	r.resume()
	return r
}

// resume runs the request until it waits or has a reply.
func (r *asyncClient) resume() {
	r.woken = false
	if r.done = r.s.Process(r.clock.Now()) != resp.StatusWait; !r.done {
		r.s.Start(func() { r.woken = true })
	}
}

// wokenClients returns the clients that are ready to resume.
func wokenClients(all []*asyncClient) (woken []*asyncClient) {
	for _, r := range all {
		if r.woken {
			woken = append(woken, r)
		}
	}
	return woken
}

func (r *asyncClient) reply(t *rapid.T) string {
	if !r.done {
		t.Fatal("a request is not answered")
	}
	text, _, err := memcluster.ShowOne(r.s.Output())
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// lostGiveBacks returns how many charges the two nodes failed to undo (lost_give_backs in INFO).
func lostGiveBacks(pair *memcluster.Cluster) (sum int64) {
	for _, w := range pair.Nodes {
		sum += numberAfter(w, "INFO ratelimit", "lost_give_backs:", 0)
	}
	return sum
}

// used returns the units charged to a bucket of the named policy, as RL.INSPECT on node shows.
func used(pair *memcluster.Cluster, node int, name, client, team string, capacity int64) int64 {
	line := fmt.Sprintf("RL.INSPECT %s POLICY %s ATTR team %s", client, name, team)
	return capacity - numberAfter(pair.Nodes[node], line, "remaining", capacity)
}

// numberAfter sends line, and returns the number after name in the reply. It returns value if name
// does not occur.
func numberAfter(w *memcluster.Node, line, name string, value int64) int64 {
	if _, rest, found := strings.Cut(w.Send(line), name); found {
		_, _ = fmt.Sscanf(strings.TrimLeft(rest, `" `), "%d", &value)
	}
	return value
}
