package faults_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/tests/harness"
)

// An operator follows the suggestion of rlserver status, and later stops a gateway that has a stock.
func TestPrefetchFromSuggestionToStop(t *testing.T) {
	t.Parallel()
	servertest.Simulate(t, func(t *testing.T) {
		const (
			words  = "RL.POLICY.SET all LIMIT 1 WINDOW 1m BURST 100000 PER -"
			uneven = "one bucket of policy all"
		)
		secret := []string{"--gateway-secret-file", servertest.WriteFile(t, "secret", strings.Repeat("g", 32))}
		nodes := newTestClusterOf(t, 3, nil, secret...).Nodes
		n := nodes[0]
		gateway := &harness.Node{Name: "gateway", Dir: t.TempDir(), Host: n.Host + "00"}
		gateway.Flags = append(secret, "--join", n.Host+":17379", "--role", "gateway")
		gateway.Start(t).ExpectReady(t)
		unused := func(passed int64) int64 {
			return 100_000 - harness.NumberAfter(n.Do(t, "RL.INSPECT alice POLICY all"), "remaining :") - passed
		}
		send := func(d time.Duration) (sent int64) {
			for end := time.Now().Add(d); time.Now().Before(end); sent += 50 {
				<-time.After(50 * time.Millisecond)
				if _, err := exchange(t, gateway, slices.Repeat([]string{"RL.CHECK alice"}, 50)...); err != nil {
					t.Fatal(err)
				}
			}
			return sent
		}

		n.Do(t, words)
		harness.WaitPolicy(t, []*harness.Node{gateway}, "all")
		passed := send(2 * activity.MarkInterval)
		expectFinding(t, n, uneven)

		n.Do(t, words+" PREFETCH")
		passed += send(time.Second)
		for i := 0; i < 10 && unused(passed) < 10; i++ {
			passed += send(time.Millisecond)
		}
		if status := adminGet(t, n, "/v1/status"); strings.Contains(status, uneven) || unused(passed) < 10 {
			t.Errorf("the gateway has %d units, and the status is %s", unused(passed), status)
		}
		gateway.Stop(t)
		if left := unused(passed); left > 0 {
			t.Errorf("%d units have not returned", left)
		}
	})
}

// A removed node answers until it learns of its removal, so it has a stock when it ends.
func TestRemovedNodeReturnsItsStock(t *testing.T) {
	t.Parallel()
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		_, followers := harness.WaitLeader(t, s.Nodes...)
		stays, removed := followers[0], followers[1]
		stays.Do(t, "RL.POLICY.SET all LIMIT 1 WINDOW 1m BURST 100000 PER - PREFETCH")
		harness.WaitPolicy(t, s.Nodes, "all")
		stays.Do(t, "RL.NODE.REMOVE "+removed.Name)

		passed := int64(0)
		for !isClosed(removed.Exited) {
			replies, _ := exchange(t, removed, slices.Repeat([]string{"RL.CHECK alice"}, 10)...) // the node ends at some time
			passed += int64(len(replies))
			<-time.After(5 * time.Millisecond)
		}
		charged := 100_000 - harness.NumberAfter(stays.Do(t, "RL.INSPECT alice POLICY all"), "remaining :")
		if passed == 0 || charged != passed {
			t.Errorf("%d units are charged for %d requests", charged, passed)
		}
	})
}
