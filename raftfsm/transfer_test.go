package raftfsm

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// Two transfers fail, because the followers' disks stall with an entry under way. The leader then loses its
// role, and is elected again.
func TestLeaderWritesAfterFailedTransfers(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := awaitLeader(t, newNetwork(t).bootstrap(3))
		resumed := make(chan struct{})
		for _, tn := range others {
			tn.delayWrites(func() { <-resumed })
		}
		leader.raft.Barrier(0)
		synctest.Wait()
		for range 2 {
			if leader.PassLeadership(t.Context(), nil) == nil {
				t.Error("a transfer succeeded, although no follower has the last entry")
			}
		}
		term := leader.Term()
		leader.runForElection()
		synctest.Wait()
		close(resumed)
		eventually(t, "the next election", func() bool { return leader.Term() > term && leader.isLeader() })
		leader.mustSet("p", 1)
	})
}

// Whichever follower has just failed, the other one becomes the leader.
func TestTransferAvoidsAFailedVoter(t *testing.T) {
	for failed := range 2 {
		servertest.Simulate(t, func(t *testing.T) {
			leader, others := awaitLeader(t, newNetwork(t).bootstrap(3))
			<-time.After(time.Second) // both followers have all entries
			others[failed].kill()
			must(t, leader.PassLeadership(t.Context(), nil))
			eventually(t, "the other follower to lead", others[1-failed].Leading)
		})
	}
}

// Writes that arrive during a transfer wait for the successor, which therefore wins the first election.
func TestTransferDuringWrites(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := newNetwork(t).bootstrap(3)
		leader, others := awaitLeader(t, all)
		term := leader.Term()
		var writers sync.WaitGroup
		for _, tn := range all {
			tn.delayWrites(func() { <-time.After(20 * time.Millisecond) })
			writers.Go(func() {
				for limit := 1; limit <= 8; limit++ {
					if err := tn.set(tn.name, limit); err != nil {
						t.Error(err)
					}
				}
			})
		}
		<-time.After(100 * time.Millisecond)
		if err := leader.PassLeadership(t.Context(), nil); err != nil {
			t.Error(err)
		}
		writers.Wait()
		if next, _ := awaitLeader(t, others); next.Term() != term+1 {
			t.Errorf("the transfer began in term %d, and ended in term %d", term, next.Term())
		}
	})
}

// A leader with a slow disk gives up its role, even if its writes take longer than the caller waits.
func TestTransferOutlastsItsCaller(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := awaitLeader(t, newNetwork(t).bootstrap(3))
		leader.delayWrites(func() { <-time.After(2 * time.Second) })
		for range 2 { // one entry is being written, and one waits for that
			go leader.raft.Barrier(0)
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if leader.PassLeadership(ctx, nil) == nil {
			t.Error("the transfer ended during a write")
		}
		awaitLeader(t, others)
	})
}
