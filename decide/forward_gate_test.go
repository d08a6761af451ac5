package decide_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const lostAfter = 100 * time.Millisecond

// slowLink returns a link that delivers each request in the background. If loseEvery is set, one in that
// many requests is lost and times out. It needs a memcluster.BubbleClock.
func slowLink(roundTrip time.Duration, loseEvery int64) func(*memcluster.Message) {
	var sent atomic.Int64
	return func(m *memcluster.Message) {
		if nth := sent.Add(1); loseEvery > 0 && nth%loseEvery == 0 {
			time.AfterFunc(lostAfter, func() { m.Answer(nil, memcluster.ErrTimedOut) })
			return
		}
		time.AfterFunc(roundTrip/2, func() {
			reply, err := m.Execute(time.Now().UnixNano())
			time.AfterFunc(roundTrip/2, func() { m.Answer(reply, err) })
		})
	}
}

// With 50 concurrent clients at 100 times a key's limit, at most one request in 20 is forwarded,
// and about the full limit is allowed. More are forwarded if requests are lost, or if a round trip
// takes almost as long as earning a unit. No request waits longer than one forwarded request plus
// 20 ms.
//
// The order in which the clients wake up decides how many wait in vain, so the test runs long enough
// to average that out. It uses one thread, because clients that run at the same instant of the fake
// clock could all pass the gate before the first has sent its request.
func TestGateLimitsForwarding(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, test := range []struct {
		command  string
		takes    time.Duration
		minRatio int64 // minimum ratio of client requests to forwarded requests
		loss     int64
	}{
		{"RL.ALLOW %s 100 1s 10", 300 * time.Microsecond, 20, 0},
		{"RL.CHECK %s", 300 * time.Microsecond, 20, 0},
		{"RL.ALLOW %s 100 1s 10", 3 * time.Millisecond, 20, 0},
		{"RL.ALLOW %s 100 1s 10", 9 * time.Millisecond, 5, 0},
		{"RL.ALLOW %s 100 1s 10", 300 * time.Microsecond, 5, 20},
		{"RL.CHECK %s", 300 * time.Microsecond, 5, 20},
	} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pair := memcluster.New(t, memcluster.Options{Members: 2, OnError: policy.OnErrorClosed, Clock: memcluster.BubbleClock{}})
				pair.Link = slowLink(test.takes, test.loss)
				pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 100 WINDOW 1s BURST 10")
				line := fmt.Sprintf(test.command+"\r\n", memcluster.KeyOn(1, "hot"))
				const callers, interval, seconds = 50, 5 * time.Millisecond, 8
				bound := test.takes + 20*time.Millisecond
				if test.loss > 0 {
					bound = lostAfter + 20*time.Millisecond
				}
				var requests, allowed atomic.Int64
				var wait sync.WaitGroup
				started := time.Now()
				for i := range callers {
					s := pair.Nodes[0].Connect(int64(i))
					wait.Go(func() {
						<-time.After(interval * time.Duration(i) / callers)
						for time.Since(started) < seconds*time.Second {
							asked := time.Now()
							if strings.HasPrefix(sendAndWait(t, s, line), "[1 ") {
								allowed.Add(1)
							}
							took := time.Since(asked)
							if requests.Add(1); took > bound {
								t.Errorf("a request took %s, want %s at most", took, bound)
							}
							<-time.After(interval - took%interval)
						}
					})
				}
				wait.Wait()
				n, asked := requests.Load(), pair.Forwarded.Load()
				t.Logf("%d requests, %d forwarded, %d allowed", n, asked, allowed.Load())
				if asked*test.minRatio > n {
					t.Errorf("%d requests, too many forwarded: %d", n, asked)
				}
				if maxAllowed := 10 + int64(time.Since(started)/(10*time.Millisecond)); allowed.Load() > maxAllowed || test.loss == 0 && allowed.Load() < maxAllowed*9/10 {
					t.Errorf("%d passed, want %d", allowed.Load(), maxAllowed)
				}
				// Wait until node 0 has sent its last counts of cached denials to the key's owner.
				<-time.After(2 * time.Second)
			})
		})
	}
}

// sendAndWait sends a line and waits for the reply.
func sendAndWait(t *testing.T, s *resp.Session, line string) string {
	t.Helper()
	s.Received(copy(s.Buffer(), line))
	for s.Process(time.Now().UnixNano()) == resp.StatusWait {
		woken := make(chan struct{})
		s.Start(func() { close(woken) })
		<-woken
	}
	out := string(s.Output())
	s.Sent(len(out))
	return memcluster.Show(t, []byte(out))
}

// After a cached denial expires, a gate limits how many requests are forwarded to the key's owner:
// only two of a pipeline's 101 consecutive requests for that key. The replies stay in order.
func TestPipelineWaitsAtGate(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorClosed)
	key, other := memcluster.KeyOn(1, "k"), memcluster.KeyOn(1, "other")
	pair.Expect(0, "RL.ALLOW "+key+" 2 1s", "[1 2 1 ")
	pair.Expect(0, "RL.ALLOW "+key+" 2 1s", "[1 2 0 ")
	pair.Expect(0, "RL.ALLOW "+key+" 2 1s", "[0 2 0 500 ")
	pair.Advance(500 * millisecond)
	pair.Forwarded.Store(0)
	allow := "RL.ALLOW " + key + " 2 1s"
	out := pair.Nodes[0].Send(slices.Concat([]string{allow, "PING"}, slices.Repeat([]string{allow}, 100),
		[]string{"RL.ALLOW " + other + " 9 1h", "RL.RESET " + key, allow})...)
	replies := strings.Split(strings.TrimSpace(out), "\n")
	want := slices.Concat([]string{"[1 2 0 0 1000]", "PONG"}, slices.Repeat([]string{"[0 2 0 500 1000]"}, 100), []string{"[1 9 8 0 400000]", "1", "[1 2 1 0 500]"})
	if !slices.Equal(replies, want) {
		t.Errorf("%q\nwant %q", replies, want)
	}
	if pair.Forwarded.Load() != 6 { // the reset first reads what it erases
		t.Errorf("%d requests were forwarded, want 6", pair.Forwarded.Load())
	}
}
