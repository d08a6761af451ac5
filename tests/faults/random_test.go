package faults_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	seedCount    = "RLSERVER_TEST_SEEDS" // how many seeds TestRandomFaults runs, from RLSERVER_TEST_SEED on
	eventsPerRun = 10
	healsWithin  = time.Minute
)

// TestRandomFaults draws faults and changes of members for a simulated cluster under traffic: of three
// nodes for an odd seed, and of five for an even one. No slot may have two owners, no strict limit may be
// exceeded, no acknowledged write may be lost, no count may be lost or doubled, and the cluster must heal.
//
// A seed fixes the draws, but neither Raft's timeouts nor the order of goroutines, so a failure may need
// -count to show again.
func TestRandomFaults(t *testing.T) {
	number := func(variable, otherwise string) uint64 {
		n, err := strconv.ParseUint(cmp.Or(os.Getenv(variable), otherwise), 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", variable, err)
		}
		return n
	}
	first := number(soakSeed, "1")
	for i := range number(seedCount, "3") {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			t.Parallel()
			servertest.Simulate(t, func(t *testing.T) {
				r := newRandomRun(t, first+i)
				for range eventsPerRun {
					r.pause()
					r.drawEvent()
				}
				r.pause()
				members := r.repair()
				r.traffic.stopAndCheck(append(members, r.gateway))
				r.traffic.checkCounts(members[0], r.crashes, len(members) == len(r.Nodes))
			})
		})
	}
}

// randomRun is the cluster of one seed.
type randomRun struct {
	*testCluster

	t       *testing.T
	random  *rand.Rand
	gateway *harness.Node
	traffic *traffic
	events  []string
	crashes []time.Time

	down     map[*harness.Node]bool // crashed, or told to stop
	unwanted map[*harness.Node]bool // its removal was asked for, with whatever result
}

func newRandomRun(t *testing.T, seed uint64) *randomRun {
	t.Helper()
	r := &randomRun{
		t: t, random: rand.New(rand.NewPCG(seed, 1)),
		down: map[*harness.Node]bool{}, unwanted: map[*harness.Node]bool{},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s=%d %s=1 draws these events:\n%s", soakSeed, seed, seedCount, strings.Join(r.events, "\n"))
		}
	})
	r.testCluster, r.gateway = newClusterWithGateway(t, 5-2*int(seed%2))
	r.traffic = startTraffic(t, r.processes())
	return r
}

func (r *randomRun) processes() []*harness.Node { return append(slices.Clone(r.Nodes), r.gateway) }

func (r *randomRun) joinFlags() []string {
	var buses []string
	for _, n := range r.Nodes {
		buses = append(buses, n.Host+":17379")
	}
	return append(slices.Clone(r.gateway.Flags), "--join", strings.Join(buses, ","))
}

func (r *randomRun) note(format string, args ...any) {
	r.events = append(r.events, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// pause lets the next event fall into a handover, an election, a takeover or the move of a vote.
func (r *randomRun) pause() {
	longest := pick(r, []time.Duration{20 * time.Millisecond, time.Second / 2, 2 * time.Second, 2 * time.Second, 8 * time.Second})
	<-time.After(time.Duration(r.random.Int64N(int64(longest))))
}

func pick[T any](r *randomRun, all []T) T { return all[r.random.IntN(len(all))] }

// repair ends all faults, waits until the cluster has healed, and returns its members.
func (r *randomRun) repair() (members []*harness.Node) {
	r.healLinks()
	r.restartAll()
	<-time.After(2 * harness.WriteBound) // a command that a cut has held back may still take effect
	for begun := time.Now(); ; <-time.After(time.Second / 2) {
		members, flaw := r.inspect()
		if flaw == "" {
			return members
		}
		if time.Since(begun) > healsWithin {
			r.t.Fatalf("the cluster has not healed within %s: %s", healsWithin, flaw)
		}
	}
}

// inspect returns the members, and what keeps the cluster from being whole. It ends every drain.
func (r *randomRun) inspect() (members []*harness.Node, flaw string) {
	asked := r.wanted()[0]
	list, _ := r.send(asked, "RL.NODE.LIST") // after an error, a wanted node is missing
	for _, n := range r.Nodes {
		switch {
		case strings.Contains(list, "[name "+n.Name+" "):
			members = append(members, n)
			_, _ = r.send(asked, "RL.NODE.UNDRAIN "+n.Name) // after an error, the node has no slots
		case !r.unwanted[n]:
			return nil, n.Name + " is no member: " + list
		}
	}
	_, _ = r.send(asked, "RL.SLOT.REBALANCE on")
	for _, n := range members {
		n.Addr = clientAddr(n)
		status := n.Status(r.t)
		for field, want := range wholeStatus(len(members)) {
			if status[field] != want {
				return nil, fmt.Sprintf("%s should have %s %s: %v\n%s", n.Name, field, want, status, list)
			}
		}
		if status["slots_owned"] == "0" {
			return nil, n.Name + " owns no slots: " + list
		}
	}
	return members, ""
}

// wanted returns the nodes that must stay members.
func (r *randomRun) wanted() []*harness.Node {
	return slices.DeleteFunc(slices.Clone(r.Nodes), func(n *harness.Node) bool { return r.unwanted[n] })
}

// send sends a command to a node, which need not be ready.
func (r *randomRun) send(n *harness.Node, command string) (string, error) {
	replies, err := exchange(r.t, n, command)
	return strings.Join(replies, ""), err
}
