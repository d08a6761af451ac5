package faults_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// simulateOneNode starts a node that has saved some used quotas and a used key, and saves nothing more by itself.
func simulateOneNode(t *testing.T, member bool, test func(*testing.T, *harness.Node, *quotas)) {
	t.Helper()
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1")
		n.Host, n.Flags = "127.64.0.1", []string{"--sync", "1m"}
		if member {
			n.Flags = append(n.Flags, "--peers", n.Host+":17379", "--bootstrap-expect", "1")
		} else {
			n.SecretFile = ""
		}
		n.Start(t).ExpectReady(t)
		var s testCluster
		s.Nodes = []*harness.Node{n}
		q := s.newQuotas(t, 5, loosely)
		q.useAll(n, 7)
		n.Do(t, "RL.ALLOW key 1 30d")
		n.Do(t, "RL.SAVE")
		test(t, n, q)
	})
}

func TestResetsOutlastACrashOfTheOnlyNode(t *testing.T) {
	for _, member := range []bool{false, true} {
		t.Run(fmt.Sprint("member ", member), func(t *testing.T) {
			if member {
				servertest.Long(t)
			}
			simulateOneNode(t, member, func(t *testing.T, n *harness.Node, q *quotas) {
				crash := func() {
					n.Kill(t)
					n.Start(t).ExpectReady(t)
				}
				for i := range q.used {
					resetByEntrance(t, n, i)
					q.used[i] = 0
					crash()
					q.expectExact(n)
				}
				for _, command := range []string{"RL.RESET key", "DEL key", "UNLINK other key", "FLUSHALL", "FLUSHDB ASYNC"} {
					n.Do(t, command)
					crash()
					if reply := n.Do(t, "RL.ALLOW key 1 30d"); !strings.HasPrefix(reply, "[:1 ") {
						t.Errorf("after %s and a crash: %s", command, reply)
					}
					n.Do(t, "RL.SAVE")
				}
			})
		})
	}
}

func TestOnlyTheResetOfAQuotaWaitsForTheDisk(t *testing.T) {
	for _, reset := range []string{"DEL key", "FLUSHALL"} {
		simulateOneNode(t, false, func(t *testing.T, n *harness.Node, _ *quotas) {
			n.Disk().SetSyncTime(time.Minute)
			defer n.Disk().SetSyncTime(0)
			begun := time.Now()
			for _, command := range []string{"RL.CHECK " + quotaClient(0), "RL.ALLOW login 5 1h", "RL.RESET login", "DEL login"} {
				n.Do(t, command)
			}
			if took := time.Since(begun); took > time.Second {
				t.Errorf("the other commands took %v", took)
			}
			if reply, _ := n.Try(reset); !strings.HasPrefix(reply, "-ERR outcome unknown: the reset was made, but") {
				t.Errorf("%s after %v: %s", reset, time.Since(begun), reply)
			}
		})
	}
}

func TestFlushIsInTheHistory(t *testing.T) {
	simulateOneNode(t, false, func(t *testing.T, n *harness.Node, _ *quotas) {
		n.Do(t, "FLUSHALL")
		<-time.After(2 * time.Second) // resets are written each second
		if history := runOn(t, n, "history"); !strings.Contains(history, "(all keys of a node: 1)") {
			t.Errorf("the history lacks the flush: %s", history)
		}
	})
}

// The first node that crashes owns buckets, and the second is the replica of some of them.
func TestRestoreOutlastsCrashes(t *testing.T) {
	for _, replicaToo := range []bool{false, true} {
		t.Run(fmt.Sprint("replica too ", replicaToo), func(t *testing.T) {
			if replicaToo {
				servertest.Long(t)
			}
			simulateResets(t, func(t *testing.T, r *resetTest) {
				file := filepath.Join(t.TempDir(), "backup")
				r.useAll(r.asked, 1)
				runOn(t, r.asked, "backup "+file)
				r.send(r.asked, "RL.RESET %s POLICY quota")
				settle(t, r.Nodes...)
				runOn(t, r.asked, "restore "+file)
				r.owner.Kill(t)
				if replicaToo {
					r.replica.Kill(t)
					startTogether(t, r.replica)
				}
				expectAllServed(t, r.asked, r.replica)
				r.expectExact(r.asked)
			})
		})
	}
}

func TestFlushOfSomeSlotsIsRefused(t *testing.T) {
	simulateResets(t, func(t *testing.T, r *resetTest) {
		r.send(r.asked, "RL.ALLOW %s 1 1h")
		for _, n := range r.Nodes {
			for _, command := range []string{"FLUSHALL", "FLUSHDB SYNC"} {
				if reply, _ := n.Try(command); !strings.HasPrefix(reply, "-ERR this node does not serve all slots") {
					t.Errorf("%s on %s: %s", command, n.Name, reply)
				}
			}
		}
		for i, reply := range r.send(r.asked, "EXISTS %s") {
			if reply != ":1" {
				t.Fatalf("key %d was reset", i)
			}
		}
	})
}
