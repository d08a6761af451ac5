package faults_test

import (
	"fmt"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// ask sends 60 requests a second for a while. to chooses the node for each second.
func (s *slowCluster) ask(length time.Duration, to func(second int) *harness.Node) {
	s.t.Helper()
	for second := range int(length / time.Second) {
		for range 2 {
			if passed := s.passing(to(second)); passed > 0 {
				s.t.Fatalf("%d requests of used-up quotas pass after %d s", passed, second)
			}
			<-time.After(time.Second / 2)
		}
	}
}

func (s *slowCluster) askOnly(n *harness.Node, length time.Duration) {
	s.t.Helper()
	s.ask(length, func(int) *harness.Node { return n })
}

// expectHome checks that the nodes name a home, and that it has all slots.
func (s *slowCluster) expectHome(home *harness.Node, asked ...*harness.Node) {
	s.t.Helper()
	for _, n := range asked {
		if status := n.Status(s.t); status["home"] != home.Name || home.SlotsOwned(s.t) != state.Slots {
			s.t.Fatalf("%s is not the home with all slots, says %s: %v", home.Name, n.Name, status)
		}
		if master := n.Do(s.t, "SENTINEL get-master-addr-by-name rlserver"); !strings.Contains(master, home.Host+" ") {
			s.t.Errorf("Sentinel on %s names %s, want %s", n.Name, master, home.Host)
		}
	}
}

func (s *slowCluster) expectSpread() {
	s.t.Helper()
	for _, n := range s.Nodes {
		if status := n.Status(s.t); status["home"] != "" || n.SlotsOwned(s.t) < state.Slots/3 {
			s.t.Fatalf("the slots are not spread: %v", status)
		}
	}
}

func (s *slowCluster) expectRanks(want string) {
	s.t.Helper()
	var got string
	for _, n := range s.Nodes {
		got += n.Do(s.t, "RL.NODE.RANK")
	}
	if got != want {
		s.t.Errorf("the ranks are %s, want %s", got, want)
	}
}

// withHome makes n2 the home. Its heir is n1.
func withHome(t *testing.T, test func(s *slowCluster, home, heir, third *harness.Node), flags ...string) {
	t.Helper()
	withSlowCluster(t, func(t *testing.T, s *slowCluster) {
		t.Helper()
		s.askOnly(s.Nodes[1], 45*time.Second)
		s.expectHome(s.Nodes[1], s.Nodes...)
		test(s, s.Nodes[1], s.Nodes[0], s.Nodes[2])
	}, flags...)
}

func TestSlotsFollowTheCallers(t *testing.T) {
	withHome(t, func(s *slowCluster, home, heir, third *harness.Node) {
		forwarded := home.Status(s.t)["forwarded_requests"]
		s.askOnly(home, 5*time.Second)
		if now := home.Status(s.t)["forwarded_requests"]; now != forwarded || now == "0" {
			s.t.Errorf("%s requests were forwarded before, and %s now", forwarded, now)
		}
		if list := home.Do(s.t, "RL.SLOT.LIST"); strings.Contains(list, third.Name) || !strings.Contains(list, heir.Name) {
			s.t.Errorf("not all replicas are on the heir: %s", list)
		}
		s.expectRanks(":2:1:0")
		s.expectShown(third, "/v1/status", `"home":"n2"`, `"needs_attention":false`)
		s.expectShown(third, "/", "home n2")
		if status := harness.Run(s.t, "status", "--url", "http://"+adminAddr(third)); !strings.Contains(status.Stdout, "The home is n2.") {
			s.t.Errorf("status does not name the home: %+v", status)
		}

		s.askOnly(third, time.Minute)
		s.expectHome(third, s.Nodes...)
		<-time.After(2 * time.Minute)
		s.expectHome(third, s.Nodes...) // no traffic is no reason to move

		s.ask(90*time.Second, func(second int) *harness.Node { return s.Nodes[second/10%3] })
		s.expectHome(third, s.Nodes...) // nor are callers that keep coming back

		s.ask(80*time.Second, func(second int) *harness.Node { return s.Nodes[second%3] })
		s.expectSpread()
		s.expectRanks(":1:0:0")
	})
}

func TestChangingCallersMakeNoHome(t *testing.T) {
	for name, index := range map[string]func(second int) int{
		"evenly spread":         func(second int) int { return second % 3 },
		"two nodes for 10 s":    func(second int) int { return second / 10 % 2 },
		"three nodes for 10 s":  func(second int) int { return second / 10 % 3 },
		"three quarters on one": func(second int) int { return second % 4 / 3 },
	} {
		t.Run(name, func(t *testing.T) {
			withSlowCluster(t, func(t *testing.T, s *slowCluster) {
				t.Helper()
				before := s.first.Status(t)["applied"]
				s.ask(5*time.Minute, func(second int) *harness.Node { return s.Nodes[index(second)] })
				if after := s.first.Status(t)["applied"]; after != before {
					t.Errorf("the Raft log has grown from %s to %s", before, after)
				}
				s.expectSpread()
			})
		})
	}
}

func TestWhatRulesAHomeOut(t *testing.T) {
	for rule, end := range map[string]string{
		"RL.SLOT.REBALANCE EVEN": "RL.SLOT.REBALANCE ON",
		"RL.POLICY.SET strict TIER a LIMIT 9 WINDOW 1s ONLOSS empty": "RL.POLICY.DEL strict",
	} {
		t.Run(rule, func(t *testing.T) {
			withHome(t, func(s *slowCluster, home, _, third *harness.Node) {
				third.Do(s.t, rule)
				s.askOnly(home, time.Minute)
				s.expectSpread()
				s.expectRanks(":0:0:0")
				third.Do(s.t, end)
				s.askOnly(home, 45*time.Second)
				s.expectHome(home, s.Nodes...)
			})
		})
	}
}

func TestHeirTakesOverFromTheHome(t *testing.T) {
	for name, leave := range map[string]func(s *slowCluster, home, third *harness.Node){
		"stopped": func(s *slowCluster, home, _ *harness.Node) {
			home.Stop(s.t)
			if strings.Contains(home.Log.String(), "not all slots were handed over") {
				s.t.Error("the home has kept slots")
			}
		},
		"drained": func(s *slowCluster, home, third *harness.Node) { third.Do(s.t, "RL.NODE.DRAIN "+home.Name) },
		"slow": func(s *slowCluster, home, _ *harness.Node) {
			delayed(slowLink)(s.t, home, s.Others(home))
			<-time.After(drainedWithin)
		},
		"killed": func(s *slowCluster, home, third *harness.Node) {
			var all []uint16
			for slot := range uint16(state.Slots) {
				all = append(all, slot)
			}
			since := s.failNode(s.t, home, syscall.SIGKILL)
			if took := s.expectServed(s.t, home, since, all); took > 2*time.Second {
				s.t.Errorf("the takeover took %s", took)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHome(t, func(s *slowCluster, home, heir, third *harness.Node) {
				leave(s, home, third)
				s.askOnly(heir, 5*time.Second)
				s.expectHome(heir, heir, third)
				s.expectLimitsHold(heir, third)
			})
		})
	}
}

func TestHomeShortOfCPUSpreads(t *testing.T) {
	withHome(t, func(s *slowCluster, home, _, _ *harness.Node) {
		s.ask(time.Minute, func(int) *harness.Node {
			home.UseCPU(time.Duration(runtime.NumCPU()) * time.Second / 2) // ask calls this twice a second
			return home
		})
		s.expectSpread()
	})
}

// A single node would have to evict a tenth of these counts.
func TestHomeSpreadsBeforeItEvicts(t *testing.T) {
	const keys, keyBytes, perPipeline = 4400, 1000, 100
	withHome(t, func(s *slowCluster, home, _, _ *harness.Node) {
		flood := func() (allowed int) {
			for first := 0; first < keys; first += perPipeline {
				var calls []string
				for i := range perPipeline {
					calls = append(calls, fmt.Sprintf("RL.ALLOW %0*d 1 1d", keyBytes-200, first+i))
				}
				replies, err := exchange(s.t, home, calls...)
				if err != nil {
					s.t.Fatal(err)
				}
				allowed += strings.Count(strings.Join(replies, ""), "[:1 ")
				<-time.After(100 * time.Millisecond)
			}
			return allowed
		}
		if first, second := flood(), flood(); first != keys || second != 0 {
			s.t.Errorf("%d first and %d second requests have passed, want %d and 0", first, second, keys)
		}
		servertest.Eventually(s.t, "the slots to spread", func() bool { return home.Status(s.t)["slots_to_move"] == "0" })
		s.askOnly(home, time.Minute)
		s.expectSpread()
	}, "--max-memory", "3800kb", "--max-key", fmt.Sprint(keyBytes))
}
