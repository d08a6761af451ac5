package faults_test

import (
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultOwnerPaused pauses a key's owner under load: for less than its lease lasts, about as
// long, and much longer. When the node resumes, it must not use an expired lease to decide the
// requests that arrived during the pause.
func TestFaultOwnerPaused(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	s := newTestCluster(t, nil)
	s.policy(t, strictly)
	for _, long := range []time.Duration{300 * time.Millisecond, time.Second, 5 * time.Second} {
		victim := s.leader(t)
		client := s.ClientOf(t, victim)
		ids := s.callWithIDs(t, client)
		load := call(t, s.Nodes, 12, "RL.CHECK "+client)
		servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > 200 })
		const waiting = 30
		direct := harness.Dial(t, victim.Addr, nil)
		victim.Signal(t, syscall.SIGSTOP)
		if _, err := io.WriteString(direct, strings.Repeat(harness.Encode("RL.CHECK "+client), waiting)); err != nil {
			t.Fatal(err)
		}
		<-time.After(long)
		goesOn := time.Now()
		victim.Signal(t, syscall.SIGCONT)
		for range waiting {
			reply, err := direct.Reply()
			if err != nil {
				t.Fatal(err)
			}
			// Record the end of the pause as the send time, because the stopped node cannot have
			// decided the request earlier.
			load.record(goesOn, time.Now(), reply)
		}
		t.Logf("a pause of %s: the leader was %s", long, victim.Name)
		harness.WaitBalanced(t, s.Nodes)
		load.stopAndCheck(t, true)
		ids.stopAndCheck(t)
	}
}

// TestFaultOwnerReturns pauses a node until other nodes have taken over its slots, and then resumes
// it. The node returns its counts and redirects clients to the slots' new owners.
func TestFaultOwnerReturns(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	s := newTestCluster(t, nil, "--redirect")
	victim := s.Others(s.leader(t))[0]
	key, slots := s.ClientOf(t, victim), s.SlotsOf(t, victim)
	if left := take(t, s.Nodes, key, 100); left != 900 {
		t.Fatalf("%d remain of 1000 after 100", left)
	}
	since := s.failNode(t, victim, syscall.SIGSTOP)
	s.expectServed(t, victim, since, slots)
	// A request to the paused node would have an unknown outcome. The replica may lack the first charge.
	onNewOwner := take(t, s.Others(victim), key, 50)
	const left = 850
	victim.Signal(t, syscall.SIGCONT)
	servertest.Eventually(t, "the node that returned knows the new owners of its keys", func() bool {
		reply, _ := victim.Try("RL.ALLOW " + key + " 1000 300d COST 0") // after an error, the poll tries again
		if strings.HasSuffix(reply, " "+victim.Addr) {
			t.Errorf("%s sends clients to itself: %s", victim.Name, reply)
		}
		counts := strings.HasPrefix(reply, "[:1 ")
		// The resumed node may decide for the key only if it owns the slot again, and has the charges
		// that were made during its pause.
		back := strings.HasPrefix(reply, fmt.Sprintf("[:1 :1000 :%d ", left))
		// It forwards a request that is under way when it learns of the takeover. The new owner may
		// then still await the first charge.
		forwarded := strings.HasPrefix(reply, fmt.Sprintf("[:1 :1000 :%d ", onNewOwner))
		if counts && !back && !forwarded {
			t.Errorf("%s still counts: %s", victim.Name, reply)
		}
		return back || strings.HasPrefix(reply, "-MOVED ")
	})
	s.expectHealed(t)
	if now := take(t, s.Nodes, key, 0); now != left {
		t.Errorf("%d remain after its return, %d before", now, left)
	}
}

// take charges a key on its owner, which is one of the nodes, and returns the remaining units.
func take(t *testing.T, nodes []*harness.Node, key string, cost int) (left int) {
	t.Helper()
	servertest.Eventually(t, "somebody counts "+key, func() bool {
		for _, n := range nodes {
			if reply, err := n.Try(fmt.Sprintf("RL.ALLOW %s 1000 300d COST %d", key, cost)); err == nil {
				if _, err = fmt.Sscanf(reply, "[:1 :1000 :%d ", &left); err == nil {
					return true
				}
			}
		}
		return false
	})
	return left
}
