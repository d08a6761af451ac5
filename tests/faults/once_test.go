package faults_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// The owner fails before or after its replica has the first call. Its disk has that call, and comes back later.
func TestOnceIsBilledOnceAcrossATakeover(t *testing.T) {
	const first = "RL.CHECK %s COST 9 ID first ONCE"
	for name, fail := range map[string]func(*testing.T, *testCluster) (failed []*harness.Node){
		"replicated": func(t *testing.T, s *testCluster) []*harness.Node {
			t.Helper()
			settle(t, s.Nodes...)
			return s.Nodes[2:]
		},
		"only on the disk": func(t *testing.T, s *testCluster) []*harness.Node {
			t.Helper()
			for _, n := range s.Nodes[:2] {
				servertest.Network(t).Cut(n.IP, s.Nodes[2].IP)
			}
			s.Nodes[2].Do(t, "RL.SAVE")
			return s.Nodes[2:]
		},
		"no majority": func(t *testing.T, s *testCluster) []*harness.Node {
			t.Helper()
			settle(t, s.Nodes...)
			return s.Nodes[1:]
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servertest.Simulate(t, func(t *testing.T) {
				s, gateway := newClusterWithGateway(t, 3)
				q := s.newQuotas(t, 300, "ONERROR open")
				harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
				// The takeover then leaves one survivor with more slots, so that some move before the owner returns.
				s.Nodes[2].Stop(t)
				startTogether(t, s.Nodes[2])
				s.expectHealed(t)
				q.useAll(gateway, 5)
				settle(t, s.Nodes...)
				q.useAll(gateway, 9, "ID first ONCE")
				failed := fail(t, s)
				killAll(t, failed...)
				servertest.Network(t).Heal()
				synctest.Wait() // the connections end, so that no outcome is unknown
				q.useAll(gateway, 20, "ID second ONCE")
				for range 3 {
					for _, n := range []*harness.Node{s.Nodes[0], gateway} {
						q.send(n, first)
						q.send(n, "RL.CHECK %s COST 20 ID second ONCE")
					}
				}
				<-time.After(time.Minute)
				startTogether(t, failed...)
				s.expectHealed(t)
				<-time.After(reconnectsWithin)
				q.send(s.Nodes[2], "RL.CHECK %s COST 20 ID second ONCE")
				q.expectExact(s.Nodes[0])
			})
		})
	}
}

// The gateway cannot tell whether the owner has got a request, and no retry follows.
func TestOnceIsBilledAfterATimeout(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3)
		q := s.newQuotas(t, 100, "ONERROR open")
		harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
		q.useAll(gateway, 5)
		servertest.Network(t).Delay(gateway.IP, s.Nodes[1].IP, time.Minute) // the requests come late
		servertest.Network(t).Delay(s.Nodes[2].IP, gateway.IP, time.Minute) // the replies do
		q.useAll(gateway, 9, "ID first ONCE")
		<-time.After(10 * time.Second)
		killAll(t, s.Nodes[1])
		servertest.Network(t).Heal()
		startTogether(t, s.Nodes[1])
		s.expectHealed(t)
		<-time.After(2 * time.Minute)
		q.expectExact(s.Nodes[0])
	})
}

// All attempts of a request reach the quota before the ceiling, which has room for only some of the requests.
func TestOnceAtTheSameMoment(t *testing.T) {
	for _, words := range []string{"ONCE", ""} {
		servertest.Simulate(t, func(t *testing.T) {
			s, gateway := newClusterWithGateway(t, 3)
			all := append(s.Others(nil), gateway)
			q := s.newQuotas(t, 30, "")
			s.Nodes[0].Do(t, "RL.POLICY.SET ceiling SCOPE all PER - LIMIT 400 WINDOW 1h FAIR client")
			harness.WaitPolicy(t, all, "ceiling")
			for i, from := range all {
				for _, to := range s.Others(from) {
					servertest.Network(t).Delay(from.IP, to.IP, time.Duration(1+i)*time.Millisecond)
				}
			}
			var commands []string
			for round := range 10 {
				for i := range q.used {
					commands = append(commands, fmt.Sprintf("RL.CHECK %s COST 3 ID r%d-%d %s", quotaClient(i), round, i, words))
				}
			}
			replies := make([][]string, len(all))
			var sent sync.WaitGroup
			for i, n := range all {
				sent.Go(func() { replies[i], _ = exchange(t, n, commands...) }) // a missing reply fails below
			}
			sent.Wait()
			allowed := 0
			for i := range commands {
				for _, of := range replies {
					if strings.HasPrefix(of[i], "[:1 ") {
						q.used[i%len(q.used)] += 3
						allowed++
						break
					}
				}
			}
			if allowed == 0 || allowed > 400/3 {
				t.Errorf("%d requests were allowed", allowed)
			}
			<-time.After(time.Second)
			q.expectExact(s.Nodes[0])
		})
	}
}

func TestLateSettlement(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		q := s.newQuotas(t, 30, "")
		q.send(s.Nodes[0], "RL.CHECK %s COST 40 ID r1")
		settle(t, s.Nodes...)
		killAll(t, s.Nodes...)
		<-time.After(23 * time.Hour)
		startTogether(t, s.Nodes...)
		s.expectHealed(t)
		q.useAll(s.Nodes[1], 15, "ID r1 END")
		q.expectExact(s.Nodes[0])
		<-time.After(time.Minute)
		q.send(s.Nodes[2], "RL.CHECK %s COST 15 ID r1 END")
		q.expectExact(s.Nodes[0])
	})
}
